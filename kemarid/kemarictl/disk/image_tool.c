/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives chains of open images to qemu-img and qemu-nbd; see image_tool.h. */
#include "kemarictl/disk/image_tool.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netdb.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <jansson.h>

#include "common/safepath.h"
#include "kemarictl/disk/sandbox.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"

#define TIMEOUT_MS 600000u
#define IMAGES_MAX 256
#define OUTPUT_MAX_BYTES 1024
#define NBD_PORT 10809
#define DIRECT_ALIGNMENT 4096 /* the largest that a file may need */
#define CHECK_FOUND_LEAKS 3   /* as after a crash; they only waste space */

/* A call collects the descriptors for a tool, by their numbers there. */
struct call {
    int fds[KMR_CTL_SANDBOX_IMAGES + IMAGES_MAX], count;
    const char *name; /* the tool's name for the chain */
};

static void end_call(struct call *call)
{
    while (call->count > 0) {
        kmr_ctl_fd_close(&call->fds[--call->count]);
    }
}

#define CALL_AUTO __attribute__((cleanup(end_call)))
#define CALL_INIT                                                  \
    {                                                              \
        .fds = { -1, -1, -1, -1 }, .count = KMR_CTL_SANDBOX_IMAGES \
    }

/* ---- Passing a chain ---- */

static int connect_to(GUri *uri)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    int port = g_uri_get_port(uri), result = -EHOSTUNREACH;
    const char *service = kmr_ctl_text("%d", port < 0 ? NBD_PORT : port);
    struct addrinfo *all;

    if (getaddrinfo(g_uri_get_host(uri), service, &hints, &all) != 0) {
        return result;
    }
    for (struct addrinfo *at = all; at && result < 0; at = at->ai_next) {
        KMR_CTL_FD_AUTO int fd =
            socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

        result = fd >= 0 && connect(fd, at->ai_addr, at->ai_addrlen) == 0
                     ? kmr_ctl_fd_steal(&fd)
                     : -errno;
    }
    freeaddrinfo(all);
    return result;
}

/* Each tool gets its own open file description, which holds its locks. */
static int reopen(int fd, int flags)
{
    int copy = kmr_safepath_reopen(fd, flags);

    /* A file system without direct I/O, such as ramfs, cannot be shared. */
    if (copy == -EINVAL && (flags & O_DIRECT)) {
        return reopen(fd, flags & ~O_DIRECT);
    }
    return copy;
}

/* Adds a descriptor of one image. Returns its protocol's options, or NULL. */
static json_t *add_image(struct call *call, const struct kmr_ctl_chain *image,
                         int flags)
{
    g_autoptr(GUri) uri = image->kind == KMR_CTL_CHAIN_NBD
                              ? g_uri_parse(image->name, G_URI_FLAGS_NONE, NULL)
                              : NULL;
    int number = call->count;
    int fd = -EMFILE;

    if (number < (int)G_N_ELEMENTS(call->fds)) {
        fd = uri ? connect_to(uri) : reopen(image->fd, flags);
    }
    if (fd < 0) {
        (void)kmr_ctl_error_file("open", image->name, fd);
        return NULL;
    }
    call->fds[call->count++] = fd;
    if (uri) {
        return json_pack("{s:s, s:s, s:{s:s, s:o}}", "driver", "nbd", "export",
                         g_uri_get_path(uri) + 1, "server", "type", "fd", "str",
                         json_sprintf("%d", number));
    }
    return json_pack("{s:s, s:s, s:{s:b}}", "driver",
                     image->kind == KMR_CTL_CHAIN_DEVICE ? "host_device"
                                                         : "file",
                     "filename", KMR_CTL_FD_PATH(number), "cache", "direct",
                     fcntl(fd, F_GETFL) & O_DIRECT);
}

/* With direct I/O, QEMU writes to no raw file that ends within a block. */
static bool is_direct(const struct kmr_ctl_chain *image, int mode)
{
    struct stat status;

    return image->direct &&
           !(mode == O_RDWR && g_str_equal(image->format, "raw") &&
             fstat(image->fd, &status) == 0 && S_ISREG(status.st_mode) &&
             status.st_size % DIRECT_ALIGNMENT != 0);
}

/* Returns the chain's options, or NULL. They override each backing name. */
static json_t *add_layers(struct call *call, const struct kmr_ctl_chain *chain,
                          int mode)
{
    json_auto_t *file =
        add_image(call, chain, mode | (is_direct(chain, mode) ? O_DIRECT : 0));
    json_auto_t *backing = file && chain->backing
                               ? add_layers(call, chain->backing, O_RDONLY)
                               : json_null();

    return json_pack("{s:s, s:O, s:O}", "driver", chain->format, "file", file,
                     "backing", backing);
}

static kmr_err add_chain(struct call *call, const struct kmr_ctl_chain *chain,
                         int mode)
{
    /* librbd makes its own connections. The image is raw, and has no header. */
    if (chain->kind == KMR_CTL_CHAIN_RBD) {
        call->fds[STDIN_FILENO] = reopen(chain->fd, O_RDONLY);
        call->name = kmr_ctl_text("%s%s", chain->name,
                                  chain->fd < 0 ? "" : ":keyfile=/dev/stdin");
        return 0;
    }
    json_auto_t *options = add_layers(call, chain, mode);

    if (!options) {
        return -EIO;
    }
    g_autofree char *text = json_dumps(options, JSON_COMPACT);

    call->name = kmr_ctl_text("json:%s", text);
    return 0;
}

/* ---- Running a tool ---- */

static kmr_err start(struct call *call, const char *const *argv,
                     struct kmr_ctl_image_tool *ret_tool)
{
    /* These files take the outputs, and stand in for unused descriptors. */
    for (int i = 0; i < KMR_CTL_SANDBOX_IMAGES; i++) {
        if (call->fds[i] < 0) {
            call->fds[i] = memfd_create(argv[0], MFD_CLOEXEC);
        }
        if (call->fds[i] < 0) {
            return kmr_ctl_error_file("run", argv[0], -errno);
        }
    }
    pid_t pid = kmr_ctl_sandbox_start(argv, call->fds, call->count);

    if (pid < 0) {
        return kmr_ctl_error_file("run", argv[0], pid);
    }
    *ret_tool = (struct kmr_ctl_image_tool){
        .program = argv[0],
        .pid = pid,
        .output = kmr_ctl_fd_steal(&call->fds[STDERR_FILENO]),
    };
    return 0;
}

/* Returns the end of an output, as one line that is safe for a terminal. */
static char *read_output(int fd)
{
    char *text = g_malloc0(OUTPUT_MAX_BYTES + 1);
    off_t offset = lseek(fd, 0, SEEK_END) - OUTPUT_MAX_BYTES;
    ssize_t bytes = pread(fd, text, OUTPUT_MAX_BYTES, MAX(offset, 0));

    while (bytes-- > 0) {
        text[bytes] = g_ascii_isprint(text[bytes]) ? text[bytes] : ' ';
    }
    return g_strchomp(text);
}

kmr_err kmr_ctl_image_tool_finish(struct kmr_ctl_image_tool *tool)
{
    if (tool->pid == 0) {
        return 0;
    }
    int status = kmr_ctl_sandbox_wait(tool->pid, TIMEOUT_MS);
    g_autofree char *text = read_output(tool->output);

    tool->pid = 0;
    close(tool->output);
    if (status == 0 || status == tool->harmless) {
        return 0;
    }
    if (status < 0) {
        return kmr_ctl_error_file("wait for", tool->program, status);
    }
    /* A message that quotes the chain's options is too long to read. */
    const char *options_end = strstr(text, "}': ");
    const char *reason = options_end ? strchr(options_end, ' ') + 1 : text;

    return kmr_ctl_fail(-EIO, "%s has failed: %s", tool->program,
                        *reason ? reason : "it gave no reason");
}

static kmr_err run(struct call *call, const char *const *argv)
{
    struct kmr_ctl_image_tool tool = { 0 };

    TRY(start(call, argv, &tool));
    return kmr_ctl_image_tool_finish(&tool);
}

/* This command takes only a plain name. With -u, it reads no old header. */
kmr_err kmr_ctl_image_tool_create(const struct kmr_ctl_chain *chain,
                                  uint64_t bytes)
{
    CALL_AUTO struct call call = CALL_INIT;
    const char *size = kmr_ctl_text("%" PRIu64, bytes);
    const struct kmr_ctl_chain *base = chain->backing;
    bool local = chain->kind != KMR_CTL_CHAIN_NBD;
    const char *name = local ? KMR_CTL_FD_PATH(call.count) : chain->name;
    json_auto_t *file = local ? add_image(&call, chain, O_RDWR) : json_null();

    if (!file) {
        return -EIO;
    }
    return run(&call,
               base ? KMR_ARGV("qemu-img", "create", "-f", chain->format, "-u",
                               "-b", base->name, "-F", base->format, name, size)
                    : KMR_ARGV("qemu-img", "create", "-f", chain->format, name,
                               size));
}

kmr_err kmr_ctl_image_tool_resize(const struct kmr_ctl_chain *chain,
                                  uint64_t bytes)
{
    CALL_AUTO struct call call = CALL_INIT;
    const char *size = kmr_ctl_text("%" PRIu64, bytes);

    TRY(add_chain(&call, chain, O_RDWR));
    return run(&call, KMR_ARGV("qemu-img", "resize", "-f", chain->format,
                               call.name, size));
}

kmr_err kmr_ctl_image_tool_check(const struct kmr_ctl_chain *chain)
{
    CALL_AUTO struct call call = CALL_INIT;
    struct kmr_ctl_image_tool tool = { 0 };

    if (strcmp(chain->format, "raw") == 0) {
        return 0;
    }
    TRY(add_chain(&call, chain, O_RDONLY));
    TRY(start(&call,
              KMR_ARGV("qemu-img", "check", "-f", chain->format, call.name),
              &tool));
    tool.harmless = CHECK_FOUND_LEAKS;
    return kmr_ctl_image_tool_finish(&tool);
}

kmr_err kmr_ctl_image_tool_measure(const struct kmr_ctl_chain *chain,
                                   uint64_t *ret_bytes)
{
    CALL_AUTO struct call call = CALL_INIT;

    TRY(add_chain(&call, chain, O_RDONLY));
    TRY(run(&call, KMR_ARGV("qemu-img", "measure", "--output=json", "-f",
                            chain->format, "-O", "qcow2", call.name)));
    g_autofree char *text = read_output(call.fds[STDOUT_FILENO]);
    json_auto_t *sizes = json_loads(text, 0, NULL);

    *ret_bytes = (uint64_t)kmr_ctl_json_int(sizes, "required");
    return 0;
}

/* Queues `client` at `listener`, which nobody else can reach. */
static int connect_privately(int listener, int client)
{
    char directory[] = "/run/kemari-nbd-XXXXXX";
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    int err = 0;

    if (listener < 0 || client < 0 || !mkdtemp(directory)) {
        return -errno;
    }
    snprintf(address.sun_path, sizeof(address.sun_path), "%s/nbd", directory);
    if (bind(listener, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        listen(listener, 1) != 0 ||
        connect(client, (struct sockaddr *)&address, sizeof(address)) != 0) {
        err = -errno;
    }
    unlink(address.sun_path);
    rmdir(directory);
    return err;
}

kmr_err kmr_ctl_image_tool_serve(const struct kmr_ctl_chain *chain,
                                 bool writable,
                                 struct kmr_ctl_image_tool *ret_tool,
                                 int *ret_socket)
{
    CALL_AUTO struct call call = CALL_INIT;
    KMR_CTL_FD_AUTO int client = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int err = connect_privately(listener, client);

    call.fds[KMR_CTL_SANDBOX_LISTENER] = listener;
    if (err) {
        return kmr_ctl_error_file("create a socket in", "/run", err);
    }
    TRY(add_chain(&call, chain, writable ? O_RDWR : O_RDONLY));
    TRY(start(&call,
              KMR_ARGV("qemu-nbd", "--format", chain->format,
                       writable ? "--detect-zeroes=on" : "--read-only",
                       call.name),
              ret_tool));
    *ret_socket = kmr_ctl_fd_steal(&client);
    return 0;
}
