"""The health check as the Compose cluster runs it."""

from concurrent.futures import ThreadPoolExecutor, wait

from odradek.container import health
from odradek.container.layout import Layout
from odradek.timer.clock import SystemClock
from tests.support.container import health_script
from tests.support.platforms import linux_only


@linux_only("the container image")
def test_a_watch_ends_when_the_result_changes(tmp_path):
    """A watch that did not end would outlast the script's timeout."""
    layout = Layout(tmp_path)
    layout.runtime.mkdir(parents=True)
    layout.path("/dev/shm").mkdir(parents=True)
    layout.path("/proc/1").mkdir(parents=True)
    layout.path("/proc/1/cmdline").write_bytes(b"python\0/opt/odradek/docker/entrypoint.py\0")
    assert health_script(layout, "--watch", "1") == "the broker is starting"
    with ThreadPoolExecutor() as pool:
        for problem in (None, "registration: not registered"):
            watching = pool.submit(health_script, layout, "--watch", "600")
            assert not wait([watching], 0.3).done
            health.report(layout.status, SystemClock(), problem)
            assert watching.result() == problem
