"""The platforms of machines and programs, named as in Go and Docker, such as ``linux/arm64``."""

from __future__ import annotations

import platform
from pathlib import Path
from typing import Literal

_ARCHITECTURE_ALIASES = {"x86_64": "amd64", "aarch64": "arm64", "i386": "386", "i686": "386", "armv7l": "arm"}
_ELF_MACHINES = {3: "386", 21: "ppc64le", 22: "s390x", 40: "arm", 62: "amd64", 183: "arm64", 243: "riscv64"}
_ELF_SYSTEMS = {2: "netbsd", 9: "freebsd", 12: "openbsd"}
_MACH_O_CPUS = {0x01000007: "amd64", 0x0100000C: "arm64"}
_PE_MACHINES = {0x14C: "386", 0x8664: "amd64", 0xAA64: "arm64"}
_HEADER_BYTES = 1024
_MIN_HEADER_BYTES = 20


def normalize_platform(name: str) -> str:
    """Convert a spelling such as ``Linux/x86_64``."""
    system, separator, architecture = name.lower().partition("/")
    return system + separator + _ARCHITECTURE_ALIASES.get(architecture, architecture)


def get_host_platform() -> str:
    """Return the platform of this machine."""
    return normalize_platform(f"{platform.system()}/{platform.machine()}")


def read_program_platform(path: Path) -> str | None:
    """Return the platform in the header of a native program, or None for any other or unreadable file."""
    try:
        with path.open("rb") as stream:
            header = stream.read(_HEADER_BYTES)
    except OSError:
        return None
    if len(header) < _MIN_HEADER_BYTES:
        return None
    if header.startswith(b"\x7fELF"):
        byte_order: Literal["big", "little"] = "big" if header[5] == 2 else "little"
        machine = int.from_bytes(header[18:20], byte_order)
        return f"{_ELF_SYSTEMS.get(header[7], 'linux')}/{_ELF_MACHINES.get(machine, 'unknown')}"
    if header.startswith(b"\xcf\xfa\xed\xfe"):
        cpu = int.from_bytes(header[4:8], "little")
        return f"darwin/{_MACH_O_CPUS.get(cpu, 'unknown')}"
    if header.startswith(b"\xca\xfe\xba\xbe"):
        return "darwin/universal"
    if header.startswith(b"MZ"):
        pe_header = header[int.from_bytes(header[60:64], "little") :]
        machine = int.from_bytes(pe_header[4:6], "little")
        return f"windows/{_PE_MACHINES.get(machine, 'unknown')}"
    return None


def describe_platform_mismatch(path: Path) -> str | None:
    """Name both platforms and the remedy, if a program was built for another one than this machine's."""
    program_platform = read_program_platform(path)
    host_platform = get_host_platform()
    if program_platform in (None, host_platform):
        return None
    return (
        f"it was built for {program_platform}, but this machine is {host_platform}; build it with "
        f"`handoff bundle build --platform {host_platform}`"
    )
