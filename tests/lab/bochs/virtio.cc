/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Legacy virtio PCI devices for Bochs, each with one queue. Their back ends
 * are in kmrtest/engine/virtio.py, which describes the protocol.
 * $BOCHS_VIRTIO lists the file descriptors of their sockets.
 *
 * The emulation stands still during a request. So the load of the real machine
 * has no effect on the emulated clock.
 */

#include <sstream>
#include <vector>

#include "iodev.h"
#include "pci.h"

#define LOG_THIS this->

namespace {

enum { FEATURES = 0, QUEUE_PFN = 8, QUEUE_NUM = 12, NOTIFY = 16, ISR = 19 };
enum { CONFIG = 20, BAR_SIZE = 64, QUEUE_SIZE = 256, FIRST_SLOT = 2 };
enum { DESC_NEXT = 1, DESC_WRITE = 2 };

struct descriptor {
    Bit64u address;
    Bit32u length;
    Bit16u flags, next;
};

template <typename T> T load(Bit64u address)
{
    T value;

    DEV_MEM_READ_PHYSICAL_DMA(address, sizeof(value), (Bit8u *)&value);
    return value;
}

template <typename T> void store(Bit64u address, T value)
{
    DEV_MEM_WRITE_PHYSICAL_DMA(address, sizeof(value), (Bit8u *)&value);
}

class virtio_device : public bx_pci_device_c {
public:
    virtio_device(int fd, int slot)
        : input(fdopen(fd, "r")), output(fdopen(dup(fd), "w")),
          devfunc(BX_PCI_DEVICE(slot, 0))
    {
        put("virtio");
        DEV_register_pci_handlers(this, &devfunc, "virtio", "virtio");
        init_pci_conf(0x1af4, 0x1000, 0, 0xff0000, 0, BX_PCI_INTA);
        pci_conf[0x04] = 5;          /* I/O space and bus master */
        receive(&pci_conf[0x2e], 2); /* The subsystem ID is the device type. */
        receive(&registers[FEATURES], 4);
        receive(&registers[CONFIG], BAR_SIZE - CONFIG);
        WriteHostWordToLittleEndian((Bit16u *)&registers[QUEUE_NUM],
                                    QUEUE_SIZE);
        memset(access_sizes, 1 | 2 | 4, BAR_SIZE);
        init_bar_io(0, BAR_SIZE, read_port, write_port, access_sizes);
    }

private:
    FILE *input, *output;
    Bit8u devfunc;
    Bit8u access_sizes[BAR_SIZE];
    alignas(4) Bit8u registers[BAR_SIZE + 4] = {};
    Bit64u queue = 0;
    Bit16u completed = 0;

    void receive(void *data, size_t size)
    {
        if (fread(data, 1, size, input) != size) {
            BX_PANIC(("the back end has gone"));
        }
    }

    void set_interrupt(bool level)
    {
        registers[ISR] = level;
        DEV_pci_set_irq(devfunc, BX_PCI_INTA, level);
    }

    /* Returns the size of the reply. */
    Bit32u run_request(Bit16u head)
    {
        std::vector<descriptor> writable;
        std::vector<Bit8u> data;
        descriptor part = {0, 0, DESC_NEXT, head};
        Bit32u size = 0, room = 0;

        while (part.flags & DESC_NEXT) {
            part = load<descriptor>(queue + sizeof(part) * part.next);
            if (part.flags & DESC_WRITE) {
                writable.push_back(part);
                room += part.length;
            } else {
                data.resize(size + part.length);
                DEV_MEM_READ_PHYSICAL_DMA(part.address, part.length,
                                          data.data() + size);
                size += part.length;
            }
        }
        fwrite(&size, sizeof(size), 1, output);
        fwrite(&room, sizeof(room), 1, output);
        fwrite(data.data(), 1, size, output);
        fflush(output);

        receive(&size, sizeof(size));
        data.resize(size);
        receive(data.data(), size);
        Bit32u done = 0;
        for (const descriptor &each : writable) {
            Bit32u length = BX_MIN(each.length, size - done);

            DEV_MEM_WRITE_PHYSICAL_DMA(each.address, length,
                                       data.data() + done);
            done += length;
        }
        return done;
    }

    void run_queue()
    {
        Bit64u available = queue + sizeof(descriptor) * QUEUE_SIZE;
        Bit64u used = (available + 6 + 2 * QUEUE_SIZE + 4095) & ~4095ULL;

        while (completed != load<Bit16u>(available + 2)) {
            unsigned slot = completed % QUEUE_SIZE;
            Bit16u head = load<Bit16u>(available + 4 + 2 * slot);

            store<Bit32u>(used + 4 + 8 * slot, head);
            store<Bit32u>(used + 8 + 8 * slot, run_request(head));
            store<Bit16u>(used + 2, ++completed);
            set_interrupt(true);
        }
    }

    static Bit32u read_port(void *opaque, Bit32u port, unsigned size)
    {
        virtio_device *device = (virtio_device *)opaque;
        Bit32u value = 0;

        memcpy(&value, &device->registers[port % BAR_SIZE], size);
        if (port % BAR_SIZE == ISR) {
            device->set_interrupt(false);
        }
        return value;
    }

    static void write_port(void *opaque, Bit32u port, Bit32u value,
                           unsigned size)
    {
        virtio_device *device = (virtio_device *)opaque;

        memcpy(&device->registers[port % BAR_SIZE], &value, size);
        if (port % BAR_SIZE == QUEUE_PFN) {
            device->queue = (Bit64u)value << 12;
            device->completed = 0;
        } else if (port % BAR_SIZE == NOTIFY) {
            device->run_queue();
        }
    }
};

} /* namespace */

void virtio_init(void)
{
    const char *list = getenv("BOCHS_VIRTIO");
    std::istringstream fds(list ? list : "");

    for (int fd, slot = FIRST_SLOT; fds >> fd; slot++) {
        new virtio_device(fd, slot);
    }
}
