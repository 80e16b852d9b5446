"""A temporary etcd and kube-apiserver on loopback, without controllers or a scheduler."""

from __future__ import annotations

import ipaddress
import json
import secrets
import shutil
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from dev.processes import Component, find_free_port, kill_components

INSTALLED = Path(__file__).resolve().parents[1] / ".tools" / "kubernetes" / "bin"
LOOPBACK = "127.0.0.1"
NAMESPACE = "default"


@dataclass(frozen=True)
class ControlPlane:
    """A running Kubernetes API.

    :param client: An HTTP client with full access.
    :param kubeconfig: The same access, for other clients.
    :param key_pair: The key and certificate of every server in the cluster.
    """

    client: httpx.Client
    kubeconfig: Path
    key_pair: Path


@contextmanager
def run_control_plane(home: Path) -> Iterator[ControlPlane]:
    """Start both servers, with their data and logs in the new directory *home*."""
    home.mkdir(mode=0o700)
    key_pair, certificate = _write_key_pair(home)
    token, port = secrets.token_hex(16), find_free_port()
    url, etcd, peer = (
        f"https://{LOOPBACK}:{port}",
        *(f"http://{LOOPBACK}:{find_free_port()}" for _ in range(2)),
    )
    (home / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    flags = {
        "etcd": {
            "data-dir": home / "etcd",
            "listen-client-urls": etcd,
            "advertise-client-urls": etcd,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": f"default={peer}",
        },
        "kube-apiserver": {
            "etcd-servers": etcd,
            "bind-address": LOOPBACK,
            "secure-port": port,
            "advertise-address": LOOPBACK,
            "endpoint-reconciler-type": "none",  # The others reject a loopback address.
            "tls-cert-file": certificate,
            "tls-private-key-file": key_pair,
            "token-auth-file": home / "tokens.csv",
            "authorization-mode": "RBAC",
            "disable-admission-plugins": "ServiceAccount",  # No controller creates the accounts.
            "service-account-issuer": url,
            "service-account-key-file": certificate,
            "service-account-signing-key-file": key_pair,
            "service-cluster-ip-range": "10.0.0.0/24",
            "kubelet-preferred-address-types": "InternalIP",
        },
    }
    with ExitStack() as cleanup:
        servers: list[Component] = []
        cleanup.callback(kill_components, servers)
        for name, values in flags.items():
            command = [_find_program(name), *(f"--{flag}={value}" for flag, value in values.items())]
            servers.append(Component(name, command, env={}, log=home / f"{name}.log", cwd=home))
        client = httpx.Client(
            base_url=url,
            headers={"Authorization": f"Bearer {token}"},
            verify=ssl.create_default_context(cafile=certificate),
            timeout=60,
            trust_env=False,
        )
        _wait(cleanup.enter_context(client), servers)
        yield ControlPlane(client, _write_kubeconfig(home, url, token, certificate), key_pair)


def _find_program(name: str) -> str:
    if path := shutil.which(name, path=INSTALLED) or shutil.which(name):
        return path
    raise RuntimeError(f"{name} is not installed. Run scripts/install-kubernetes.sh.")


def _write_key_pair(home: Path) -> tuple[Path, Path]:
    """Write a self-signed certificate with its key, and a copy without the key."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=handoff-tests")
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(minutes=1))
        .not_valid_after(now + timedelta(days=7))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(LOOPBACK))]), False)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (home / "key-pair.pem").write_bytes(private + certificate)
    (home / "certificate.pem").write_bytes(certificate)
    return home / "key-pair.pem", home / "certificate.pem"


def _write_kubeconfig(home: Path, url: str, token: str, certificate: Path) -> Path:
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(certificate)}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    (home / "kubeconfig").write_text(json.dumps(config))
    return home / "kubeconfig"


def _wait(client: httpx.Client, servers: list[Component]) -> None:
    deadline = time.monotonic() + 180
    while time.monotonic() < deadline and all(server.returncode() is None for server in servers):
        with suppress(httpx.TransportError):
            if all(client.get(path).is_success for path in ("/readyz", f"/api/v1/namespaces/{NAMESPACE}")):
                return
        time.sleep(0.3)
    raise RuntimeError("Kubernetes did not start:\n" + "\n".join(server.tail() for server in servers))
