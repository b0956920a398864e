"""Runs a unit file as systemd would, with bubblewrap and libseccomp.

The user, variables, directories, mounts and system call filter all come from the file, and a
directive that is unknown here fails the test. Under root, `nobody` stands for the service's user.
Otherwise all users are one.
"""

import ctypes
import errno
import functools
import json
import mmap
import os
import pwd
import re
import resource
import shlex
import signal
import socket
import subprocess
import tempfile
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

import tools
from waiting import PATIENCE_S, wait_or_kill

IS_ROOT = os.geteuid() == 0
SERVICE_UID = os.geteuid() or pwd.getpwnam("nobody").pw_uid
SERVICE_USER = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"] if IS_ROOT else []
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The entries of the real /etc that a machine has.
ETC = "alternatives group hosts ld.so.cache localtime nsswitch.conf os-release passwd ssl"

# Directives with the values for which `Service` imitates them, or with any value.
IMITATED = {
    "BindPaths": None,
    "BindReadOnlyPaths": None,
    "CapabilityBoundingSet": {""},
    "DynamicUser": {"yes"},
    "Environment": None,
    "ExecReload": None,
    "ExecStart": None,
    "KillSignal": None,
    "LimitNOFILE": None,
    "MemoryDenyWriteExecute": {"yes"},
    "NoNewPrivileges": {"yes"},
    "PrivateDevices": {"yes"},
    "PrivateTmp": {"yes"},
    "ProtectHome": {"yes", "tmpfs"},
    "ProtectSystem": {"strict"},
    "ReadWritePaths": None,
    "RestrictAddressFamilies": None,
    "StateDirectory": None,
    "StateDirectoryMode": None,
    "SystemCallFilter": None,
    "TimeoutStopSec": None,
    "WorkingDirectory": None,
}
# Supervision, and what an unprivileged user under the filter mostly cannot do anyway.
NOT_IMITATED = """
    LockPersonality ProtectClock ProtectControlGroups ProtectHostname ProtectKernelLogs
    ProtectKernelModules ProtectKernelTunables Restart RestartPreventExitStatus RestartSec
    RestrictNamespaces RestrictRealtime RestrictSUIDSGID SystemCallArchitectures TimeoutStartSec
    Type"""

# From seccomp.h.
ALLOW, ERRNO, KILL_PROCESS = 0x7FFF0000, 0x00050000, 0x80000000
EQUAL, MASKED_EQUAL = 4, 7
ADDRESS_FAMILY_COUNT = 46


class Machine:
    """This system, with folders in place of the directories that an administrator changes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.prefix: list[Any] = [tools.need("bubblewrap"), "--dev-bind", "/", "/"]
        for directory in ["/etc", "/home", "/root", "/srv", "/usr/local/bin", "/var/lib"]:
            self.path(directory).mkdir(parents=True)
            self.prefix += ["--bind", self.path(directory), directory]
        self.path("/root").chmod(0o700)
        for name in ETC.split():
            self.prefix += ["--ro-bind-try", f"/etc/{name}", f"/etc/{name}"]

    def path(self, path: str) -> Path:
        """Where the test finds the machine's `path`."""
        return self.folder / path.lstrip("/")

    def run(self, script: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs shell commands as the administrator."""
        command = [*self.prefix, "--chdir", "/", "sh", "-ec", f"umask 022; {script}"]
        environment = {"HOME": "/root", "PATH": SYSTEM_PATH, "USER": "root"} | variables
        return subprocess.run(command, env=environment, capture_output=True, text=True)

    def verify(self, unit: Path) -> None:
        """systemd only warns of a line that it ignores."""
        result = self.run(f"{tools.need('systemd')} verify --man=no {shlex.quote(str(unit))}")
        assert (result.returncode, result.stdout + result.stderr) == (0, "")


class Service:
    """A unit on a machine. `variables` stand for a drop-in file, as for free ports."""

    def __init__(self, machine: Machine, unit: Path, **variables: str) -> None:
        self.machine = machine
        self.directives: dict[str, list[str]] = defaultdict(list)
        section = unit.read_text().partition("[Service]")[2].partition("[Install]")[0]
        for key, value in re.findall(r"^(\w+)=(.*)", section, re.MULTILINE):
            values = None if key in NOT_IMITATED.split() else IMITATED[key]
            assert values is None or value in values, f"{key}={value} is not imitated"
            self.directives[key] += shlex.split(value.replace("%%", "%"))
        self.environment = {"PATH": SYSTEM_PATH, "USER": "tidings"}
        self.environment |= dict(pair.split("=", 1) for pair in self.directives["Environment"])
        self.environment |= variables

    def start(self, **options: Any) -> None:
        for name in self.directives["StateDirectory"]:
            state = self.machine.path(f"/var/lib/{name}")
            state.mkdir(int(self.directives["StateDirectoryMode"][0], 8), exist_ok=True)
            os.chown(state, SERVICE_UID, -1)
        reader, writer = os.pipe()
        with open(reader) as info:
            self.process = self._spawn(self.directives["ExecStart"], writer, **options)
            os.close(writer)
            self.pid = json.load(info)["child-pid"]

    def reload(self) -> tuple[int, str]:
        """Returns the exit status and the output."""
        words = [word.replace("$MAINPID", str(self.pid)) for word in self.directives["ExecReload"]]
        process = self._spawn(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        output, _ = process.communicate(timeout=PATIENCE_S)
        return process.returncode, output

    def stop(self) -> None:
        os.kill(self.pid, signal.Signals[self.directives["KillSignal"][0]])
        assert wait_or_kill(self.process, int(self.directives["TimeoutStopSec"][0])) == 0

    def kill(self) -> None:
        if self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        wait_or_kill(self.process)

    def _spawn(self, words: list[str], info: int | None = None, **options: Any) -> subprocess.Popen:
        limit = int(self.directives["LimitNOFILE"][0])
        limit = min(limit, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        with self._filter() as program:
            files = [program.fileno()]
            command = [*self.machine.prefix, "prlimit", f"--nofile={limit}"]
            command += [tools.need("bubblewrap"), *self._mounts(), "--seccomp", str(files[0])]
            if info:
                files.append(info)
                command += ["--info-fd", str(info)]
            command += ["--chdir", *self.directives["WorkingDirectory"], *SERVICE_USER, *words]
            return subprocess.Popen(command, env=self.environment, pass_fds=files, **options)

    def _mounts(self) -> list[str]:
        """`DynamicUser` implies a read-only system and a private /tmp."""
        assert self.directives["DynamicUser"]
        mounts = {path: ["--perms", "1777", "--tmpfs", path] for path in ["/tmp", "/var/tmp"]}
        mounts["/"] = ["--ro-bind", "/", "/"]
        mounts["/dev"] = ["--dev", "/dev"]
        hidden = [*mounts.keys() - {"/"}]
        homes = ["/home", "/root"] if self.directives["ProtectHome"] else []
        mode = "0000" if self.directives["ProtectHome"] == ["yes"] else "0755"
        mounts |= {home: ["--perms", mode, "--tmpfs", home] for home in homes}
        for path in self.directives["BindReadOnlyPaths"]:
            mounts[path] = ["--ro-bind", path, path]
        state = [f"/var/lib/{name}" for name in self.directives["StateDirectory"]]
        # Unlike `BindPaths`, `ReadWritePaths` does not reveal what is hidden.
        writable = self.directives["ReadWritePaths"]
        writable = [path for path in writable if not path.startswith((*hidden, *homes))]
        for path in [*state, *writable, *self.directives["BindPaths"]]:
            mounts[path] = ["--bind", path, path]
        arguments = []
        for path in sorted(mounts):
            # bubblewrap would create a missing parent with the mode 0700, and systemd with 0755.
            parent = ["--dir", os.path.dirname(path)] if path.startswith((*hidden, *homes)) else []
            arguments += parent + mounts[path]
        return arguments + [word for home in homes for word in ["--remount-ro", home]]

    def _filter(self) -> IO[bytes]:
        """A file with the BPF program. A call outside `SystemCallFilter` kills the process."""
        library = ctypes.CDLL("libseccomp.so.2")
        library.seccomp_init.restype = ctypes.c_void_p
        context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(KILL_PROCESS)))

        def add(action: int, call: str, *condition: int) -> None:
            """`condition` is an argument's index, a comparison, and its two operands."""
            number = library.seccomp_syscall_resolve_name(call.encode())
            index, comparison, *operands = condition or (0, 0, 0, 0)
            rule = (ctypes.c_uint64 * 3)(index | comparison << 32, *operands)
            # Other architectures' calls have negative numbers.
            if number >= 0:
                add_rule = library.seccomp_rule_add_array
                assert (
                    add_rule(context, ctypes.c_uint32(action), number, bool(condition), rule) == 0
                )

        calls = set().union(*map(system_calls, self.directives["SystemCallFilter"]))
        if names := self.directives["RestrictAddressFamilies"]:
            calls.remove("socket")
            allowed = [getattr(socket, name) for name in names]
            for family in range(ADDRESS_FAMILY_COUNT):
                action = ALLOW if family in allowed else ERRNO | errno.EAFNOSUPPORT
                add(action, "socket", 0, EQUAL, family, 0)
        if self.directives["MemoryDenyWriteExecute"]:
            calls -= {"mmap", "mprotect"}
            both = mmap.PROT_WRITE | mmap.PROT_EXEC
            for bits in [0, mmap.PROT_WRITE, mmap.PROT_EXEC, both]:
                for call, refused in [("mmap", both), ("mprotect", mmap.PROT_EXEC)]:
                    action = ERRNO | errno.EPERM if bits & refused == refused else ALLOW
                    add(action, call, 2, MASKED_EQUAL, both, bits)
        for call in calls:
            add(ALLOW, call)
        program = tempfile.TemporaryFile()  # noqa: SIM115
        assert library.seccomp_export_bpf(context, program.fileno()) == 0
        library.seccomp_release(context)
        program.seek(0)
        return program


@functools.cache
def system_calls(name: str) -> frozenset[str]:
    """The members of one of systemd's groups, such as `@system-service`."""
    if not name.startswith("@"):
        return frozenset([name])
    listing = subprocess.check_output([tools.need("systemd"), "syscall-filter", name], text=True)
    members = re.findall(r"^ +([@\w-]+)$", listing, re.MULTILINE)
    return frozenset().union(*map(system_calls, members))
