# SPDX-License-Identifier: GPL-2.0-or-later
"""A TPM with a real swtpm. Each QEMU gets a new one with an empty state."""

import contextlib
import hashlib
import os
import shutil
import signal
import uuid

import pytest

from kmrtest.engine import kills, nbd, tpm, trial
from kmrtest.engine.qtest import INCOMING, TIMEOUT_S, poll, synchronize
from kmrtest.engine.vmconfig import BOARDS, VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import assert_stays

pytestmark = pytest.mark.parallel

ADDRESS, SECRET = 16 << 20, 0x5ec2e7
SLOT_BYTES = tpm.IMAGE_BYTES // 2
SHORT_TIMEOUT = "-global", "tpm-store.x-timeout=3"
both_models = pytest.mark.parametrize("board", BOARDS, ids=tpm.MODELS.get)


class Host:
    """A QEMU without a guest, and its swtpm."""

    def __init__(self, qemu, swtpm, board, *arguments):
        self.swtpm = swtpm
        self.bus = qemu.bus()
        self.tpm = {"pc": tpm.Tis, "q35": tpm.Crb}[board](self.bus)
        self.qemu = qemu.start(*self.bus.arguments, "-M", board, "-m", "32",
                               *swtpm.arguments(board), *arguments)

    def command(self, name, generation=2):
        self.qemu.command(f"x-kemari-{name}", instance=self.qemu.instance,
                          generation=generation)

    def take_over(self, primary):
        primary.qemu.kill()
        self.qemu.wait_state("primary-lost")
        self.command("takeover")
        self.qemu.wait_state("none")

    def wait_run_state(self, state):
        poll(f"the run state {state}", lambda: self.qemu.run_state() == state)


@pytest.fixture
def board():
    return "q35"


@pytest.fixture
def storage(qemu, workdir, request):
    path = nbd.StoragePath(workdir, "nbd", qemu.image("tpm", tpm.IMAGE_BYTES))
    request.addfinalizer(path.close)
    return path


@pytest.fixture
def start(qemu, workdir, storage, board, request):
    def start_host(*arguments, image=storage.socket, stale_file=None,
                   **options):
        swtpm = tpm.Swtpm(workdir)
        request.addfinalizer(swtpm.close)
        if stale_file is not None:
            (swtpm.directory / "tpm2-00.permall").write_bytes(stale_file)
        store = tpm.store_arguments(image, **options) if image else []
        host = Host(qemu, swtpm, board, *store, *arguments)
        if INCOMING[0] not in arguments:
            host.tpm.run(tpm.STARTUP)
        return host
    return start_host


@pytest.fixture
def primary(start):
    """A Host whose counter is 1."""
    host = start()
    host.tpm.create_counter()
    return host


@pytest.fixture
def standby(qemu, start, primary):
    host = start(*INCOMING)
    synchronize(qemu, primary.qemu, host.qemu, trial_ms=trial.TRIAL_MS)
    primary.command("confirm")
    return host


@pytest.fixture
def short_timeout_pair(qemu, start):
    """Two Hosts whose counter is 1, and that soon give up on their swtpm."""
    primary, standby = start(*SHORT_TIMEOUT), start(*INCOMING, *SHORT_TIMEOUT)
    primary.tpm.create_counter()
    synchronize(qemu, primary.qemu, standby.qemu)
    primary.command("confirm")
    return primary, standby


@pytest.mark.quick
@both_models
def test_trial_load_ignores_the_wipe_request(primary, standby):
    """BitLocker asks that the next reset clears all memory."""
    primary.bus("writel", ADDRESS, SECRET)
    primary.bus("writeb", tpm.WIPE_FLAG, 1)
    trial.assert_trials_keep_memory(primary.qemu, standby.qemu)
    standby.take_over(primary)
    assert standby.bus("readl", ADDRESS) == SECRET
    standby.qemu.command("system_reset")
    poll("the wipe", lambda: standby.bus("readl", ADDRESS) == 0)


@pytest.mark.ci
@both_models
@pytest.mark.parametrize("waits_for", ["swtpm", "image"])
def test_unfinished_command_runs_once(primary, standby, start, storage,
                                      waits_for):
    primary.tpm.run(tpm.EXTEND)
    slow = primary.swtpm if waits_for == "swtpm" else storage
    slow.process.send_signal(signal.SIGSTOP)
    primary.tpm.send(tpm.INCREMENT)
    trial.wait_trials(standby.qemu, 2)
    assert primary.tpm.is_busy()
    primary.qemu.kill()
    slow.process.send_signal(signal.SIGCONT)
    standby.take_over(primary)
    assert tpm.response_code(standby.tpm.receive()) == 0
    assert standby.tpm.counter() == 2
    assert standby.tpm.pcr() == hashlib.sha256(bytes(32) + tpm.DIGEST).digest()
    standby.qemu.kill()
    assert start().tpm.counter() == 2


@pytest.mark.quick
def test_each_replica_boots_with_the_last_state(qemu, start):
    images = [qemu.image(name, tpm.IMAGE_BYTES) for name in "ab"]
    primary, standby = start(image=images[0]), start(*INCOMING, image=images[1])
    primary.tpm.create_counter()
    synchronize(qemu, primary.qemu, standby.qemu, replicated=True)
    primary.command("confirm")
    primary.tpm.run(tpm.INCREMENT)
    primary.qemu.wait_committed()
    standby.qemu.kill()
    primary.qemu.kill()
    assert [start(image=image).tpm.counter() for image in images] == [2, 2]


@both_models
def test_reset_does_not_wait_for_a_held_write(primary, standby, workdir):
    before = (workdir / "tpm").read_bytes()
    standby.qemu.kill()
    primary.qemu.wait_state("holding")
    primary.tpm.send(tpm.INCREMENT)
    assert_stays("the response waits", primary.tpm.is_busy, 0.5)
    primary.qemu.command("system_reset")
    poll("the reset", lambda: primary.qemu.kemari()
         and "RESET" in primary.qemu.event_names)
    assert (workdir / "tpm").read_bytes() == before
    primary.command("release", 3)
    primary.tpm.run(tpm.STARTUP)
    assert primary.tpm.counter() == 2


@pytest.mark.parametrize("fault", [
    pytest.param(lambda swtpm: swtpm.close(), id="killed"),
    pytest.param(lambda swtpm: shutil.rmtree(swtpm.directory),
                 id="no_storage")])
def test_takeover_hides_a_failure_of_swtpm(primary, standby, fault):
    primary.swtpm.process.send_signal(signal.SIGSTOP)
    primary.tpm.send(tpm.INCREMENT)
    primary.qemu.wait_committed()
    fault(primary.swtpm)
    primary.swtpm.process.send_signal(signal.SIGCONT)
    primary.wait_run_state("internal-error")
    standby.take_over(primary)
    assert tpm.response_code(standby.tpm.receive()) == 0
    assert standby.tpm.counter() == 2


def test_takeover_hides_a_hung_swtpm(short_timeout_pair):
    primary, standby = short_timeout_pair
    primary.swtpm.process.send_signal(signal.SIGSTOP)
    primary.tpm.send(tpm.INCREMENT)
    primary.wait_run_state("internal-error")
    standby.take_over(primary)
    assert tpm.response_code(standby.tpm.receive()) == 0
    assert standby.tpm.counter() == 2


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_reset_gives_up_on_a_hung_swtpm(start, is_busy):
    host = start(*SHORT_TIMEOUT)
    host.swtpm.process.send_signal(signal.SIGSTOP)
    if is_busy:
        host.tpm.send(tpm.EXTEND)
    with contextlib.suppress(QemuError):
        host.qemu.command("system_reset")
    assert host.qemu.process.wait(TIMEOUT_S) == 1
    assert "swtpm has not answered" in host.qemu.stderr_text()


def test_trial_load_finds_a_hung_swtpm(qemu, start):
    primary, standby = start(*SHORT_TIMEOUT), start(*INCOMING, *SHORT_TIMEOUT)
    synchronize(qemu, primary.qemu, standby.qemu, trial_ms=trial.TRIAL_MS)
    primary.command("confirm")
    standby.swtpm.process.send_signal(signal.SIGSTOP)
    primary.qemu.wait_state("holding")


@pytest.mark.ci
def test_handover_finds_a_hung_swtpm(short_timeout_pair):
    primary, standby = short_timeout_pair
    standby.swtpm.process.send_signal(signal.SIGSTOP)
    primary.command("handover", 3)
    primary.qemu.wait_state("holding")
    primary.command("release", 4)
    primary.wait_run_state("running")
    assert primary.tpm.counter() == 1


def test_takeover_gives_up_on_a_hung_file_system_of_swtpm(qemu, start):
    primary, standby = start(*SHORT_TIMEOUT), start(*INCOMING, *SHORT_TIMEOUT)
    synchronize(qemu, primary.qemu, standby.qemu)
    primary.command("confirm")
    primary.tpm.create_counter()
    # swtpm has read the request when it blocks in open().
    os.mkfifo(standby.swtpm.directory / "TMP2-00.permall")
    primary.qemu.kill()
    standby.qemu.wait_state("primary-lost")
    with contextlib.suppress(QemuError):
        standby.command("takeover")
    assert standby.qemu.process.wait(TIMEOUT_S) == 1
    assert "swtpm has not answered" in standby.qemu.stderr_text()


def test_long_hold_pauses_the_guest(primary, standby):
    standby.qemu.freeze()
    primary.tpm.send(tpm.INCREMENT)
    primary.wait_run_state("paused")
    standby.qemu.thaw()
    assert tpm.response_code(primary.tpm.receive()) == 0
    assert primary.qemu.run_state() == "running"


@pytest.mark.ci
def test_bad_ciphertext_does_not_stop_the_guest(primary, standby):
    """libtpms answers with TPM_RC_FAILURE, but is not in failure mode."""
    primary.tpm.run(tpm.CREATE_RSA_KEY)
    primary.tpm.send(tpm.DECRYPT_GARBAGE)
    poll("the end of the command", lambda: not primary.tpm.is_busy()
         or primary.qemu.run_state() != "running")
    assert primary.qemu.run_state() == "running"
    assert tpm.response_code(primary.tpm.receive()) != 0
    assert primary.tpm.counter() == 1


def test_volatile_command_does_not_wait_for_the_image(primary, storage):
    """Linux gives up on TPM2_PCR_Extend after 750 ms."""
    primary.qemu.command("stop")
    storage.stall()
    primary.qemu.command("cont")  # Like a takeover, this rereads the image.
    primary.tpm.run(tpm.EXTEND)
    primary.tpm.send(tpm.READ_COUNTER)
    assert_stays("the counter waits", primary.tpm.is_busy, 0.3)


def test_unprotected_guest_outlives_its_swtpm(primary):
    primary.swtpm.close()
    primary.tpm.run(tpm.INCREMENT, [tpm.RC_FATAL])
    assert primary.qemu.run_state() == "running"


def test_standby_exits_with_its_swtpm(qemu, primary, start):
    standby = start(*INCOMING)
    synchronize(qemu, primary.qemu, standby.qemu)
    standby.swtpm.close()
    assert standby.qemu.process.wait(TIMEOUT_S) == 1
    assert "swtpm has exited" in standby.qemu.stderr_text()


def test_write_error_stops_the_guest(primary, storage, start):
    storage.fail()
    primary.tpm.send(tpm.INCREMENT)
    primary.wait_run_state("io-error")
    assert primary.tpm.is_busy()
    storage.restore()
    primary.qemu.command("cont")
    assert tpm.response_code(primary.tpm.receive()) == 0
    primary.qemu.kill()
    assert start().tpm.counter() == 2


def test_reported_write_error_fails_the_command(start, storage):
    host = start(on_error="report")
    storage.fail()
    host.tpm.run(tpm.DEFINE_COUNTER, [tpm.RC_FATAL])


def test_damaged_image(primary, start, workdir):
    """A torn write loses only itself. A lost state never becomes a new TPM."""
    def boot_with_damage(*slots):
        damaged = bytearray(image)
        for slot in slots:
            damaged[slot * SLOT_BYTES + 100] ^= 1
        path = workdir / str(uuid.uuid4())
        path.write_bytes(damaged)
        return start(image=path).tpm.counter()

    primary.tpm.run(tpm.INCREMENT)
    image = (workdir / "tpm").read_bytes()
    assert {boot_with_damage(0), boot_with_damage(1)} == {1, 2}
    with pytest.raises(QemuError, match="TPM state image: it is damaged"):
        boot_with_damage(0, 1)


def test_torn_first_write_leaves_an_empty_image(start, workdir):
    path = workdir / "torn"
    path.write_bytes(tpm.TORN_IMAGE)
    start(image=path).tpm.create_counter()


def test_damaged_state_directory_is_ignored(qemu, primary, start):
    """swtpm does not flush its file, so a power failure may truncate it."""
    standby = start(*INCOMING, stale_file=b"")
    synchronize(qemu, primary.qemu, standby.qemu)
    standby.take_over(primary)
    assert standby.tpm.counter() == 1
    standby.qemu.kill()
    assert start(stale_file=b"garbage").tpm.counter() == 1


@both_models
def test_migration_from_and_to_a_qemu_without_store(qemu, start):
    def migrate(source, target):
        uri = "unix:" + qemu.path(target.qemu.name)
        target.qemu.command("migrate-incoming", uri=uri)
        source.qemu.command("migrate", uri=uri)
        target.wait_run_state("running")
        return target

    plain = start(image=None)
    plain.tpm.create_counter()
    with pytest.raises(QemuError, match="add a device tpm-store"):
        synchronize(qemu, plain.qemu, start(*INCOMING, image=None).qemu)
    adopted = migrate(plain, start(*INCOMING))
    assert adopted.tpm.counter() == 1
    assert migrate(adopted, start(*INCOMING, image=None)).tpm.counter() == 1
    assert start().tpm.counter() == 1


@pytest.mark.seeds(full=100)
def test_kills(boot_guest, run_scenario, seed):
    """Linux uses the TPM, a disk and the network when its QEMU is killed."""
    group = (seed - 1) // 25
    pair = boot_guest(VmConfig(board=BOARDS[group % 2], extras=("tpm",),
                               replicated=bool(group & 2)))
    pair.configure(trial_ms=300)
    run_scenario(pair, kills.kill)


@pytest.mark.parametrize("scenario", kills.SCENARIOS)
def test_scenario(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(VmConfig(board="q35", extras=("tpm",))), scenario)
