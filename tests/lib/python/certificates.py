"""Certificate authorities and token files for tests."""

import os
import signal
import ssl
import subprocess

EC = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")


def openssl(*args, stdin=None):
    return subprocess.run(["openssl", *map(str, args)], input=stdin, check=True, capture_output=True).stdout


def write_secret(path, text):
    """Replaces the file atomically, because a running program may read it at any time."""
    new = path.with_name(path.name + ".new")
    new.write_text(text)
    new.chmod(0o600)
    os.replace(new, path)
    return path


def reload(server, outcome="reloaded"):
    """Reloads a server and returns the log line of the expected outcome."""
    seen = server.log().count("event=reload")
    server.signal(signal.SIGHUP)
    line = server.wait_log("event=reload", seen + 1)[-1]
    assert f"event={outcome}" in line
    return line


class Authority:
    def __init__(self, directory, name, days=400):
        self.pem, self.key = directory / f"{name}.pem", directory / f"{name}.key"
        openssl("req", "-x509", "-newkey", *EC, "-nodes", "-keyout", self.key, "-out", self.pem, "-subj", f"/CN={name}",
                "-addext", "keyUsage=keyCertSign", "-days", days)
        self._context = self.context()

    def issue(self, stem, names="IP:127.0.0.1", days=365, key_type=EC, usage=None):
        """Writes STEM.pem and STEM.key, and returns their paths. `usage` is the extended key usage."""
        extensions = ("-addext", f"extendedKeyUsage={usage}") if usage else ()
        pem, key = stem.with_suffix(".pem"), stem.with_suffix(".key")
        request = openssl("req", "-newkey", *key_type, "-nodes", "-keyout", key, "-subj", f"/CN={stem.name}",
                          "-addext", f"subjectAltName={names}", *extensions)
        openssl("x509", "-req", "-CA", self.pem, "-CAkey", self.key, "-copy_extensions", "copy", "-days", days,
                "-out", pem, stdin=request)
        return pem, key

    def context(self):
        return ssl.create_default_context(cafile=self.pem)

    def wrap(self, sock):
        return self._context.wrap_socket(sock, server_hostname="127.0.0.1")

    def client_hello(self):
        out = ssl.MemoryBIO()
        try:
            self._context.wrap_bio(ssl.MemoryBIO(), out, server_hostname="127.0.0.1").do_handshake()
        except ssl.SSLWantReadError:
            return out.read()


def tls_options(pem, key, ca):
    """Server options that enable TLS for the rollcall protocol and HTTPS."""
    return {"registry.tls_cert": pem, "registry.tls_key": key, "registry.tls_ca": ca,
            "http.tls_listen": "127.0.0.1:0", "http.tls_cert": pem, "http.tls_key": key}


class ClusterCredentials:
    """The files of a cluster that uses TLS and tokens throughout. Pass `directory` as `tls` to Etcd().

    As in docs/security.md, each certificate is valid for one purpose only."""

    def __init__(self, directory, etcd_address="127.0.0.1"):
        self.directory = directory
        self.ca = Authority(directory, "ca")
        self.ca.issue(directory / "server", f"IP:{etcd_address}", usage="serverAuth,clientAuth")
        self.client = self.ca.issue(directory / "client", "DNS:rollcall", usage="clientAuth")
        self.token = write_secret(directory / "token", "admin-token-123")
        self.tokens = write_secret(directory / "tokens", "admin admin-token-123 admin\n")

    def node_options(self, name, address):
        """Issues the certificate of a node, and returns its options for TLS and tokens."""
        pem, key = self.ca.issue(self.directory / name, f"IP:{address},IP:127.0.0.1", usage="serverAuth")
        return {**tls_options(pem, key, self.ca.pem), "access.tokens": self.tokens, "etcd.tls": "yes",
                "etcd.ca_file": self.ca.pem, "etcd.cert_file": self.client[0], "etcd.key_file": self.client[1]}
