"""What a process has used, as Linux counts it."""

import os
import re
import time
from contextlib import suppress
from pathlib import Path

TICK_MS = 1000 / os.sysconf("SC_CLK_TCK")


def cpu_ms(pid: int) -> float:
    """The CPU time of a process and its descendants, including threads and children that ended.

    It is exact, except that the sum for children that ended is rounded down to ticks.
    """
    # This is what `clock_getcpuclockid` returns, which Python lacks.
    clock = ~pid << 3 | 2
    total = 1000 * time.clock_gettime(clock)
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    ended_user_ticks, ended_system_ticks = map(int, fields[13:15])
    total += TICK_MS * (ended_user_ticks + ended_system_ticks)
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with suppress(OSError):
            total += cpu_ms(int(child))
    return total


def peak_memory_mib(pid: int) -> float:
    return _status_mib(pid, "VmHWM")


def anonymous_memory_mib(pid: int) -> float:
    """The resident memory without mapped files, such as the program's code."""
    return _status_mib(pid, "RssAnon")


def _status_mib(pid: int, field: str) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.findall(rf"{field}:\s*(\d+) kB", status)[0]) / 1024
