"""Generates query lists and zone files for the benchmark services (svc-000000 and so on, with ten instances each). The
names have a fixed length and must match those in tests/bench/load.c."""

DOMAIN = "service.local"
PER_SERVICE = 10
PORT = 8080


def service(number):
    return f"svc-{number:06d}"


def octets(i):
    return 10, 100 + (i >> 14 & 127), 100 + (i >> 7 & 127), 100 + (i & 127)


def address(i):
    return ".".join(map(str, octets(i)))


def instance_id(i):
    return "-".join(map(str, octets(i))) + f"-{PORT}"


def instance_name(i):
    return f"{instance_id(i)}.{service(i // PER_SERVICE)}.{DOMAIN}"


def write_services(path, services, types, count=PER_SERVICE):
    """Writes a query list with one entry per service and record type."""
    with open(path, "w", encoding="ascii") as f:
        for kind in types:
            f.writelines(f"{service(n)}.{DOMAIN} {kind} {count}\n" for n in range(services))


def write_everything(path, services):
    """Writes a query list with an A query for every service and instance."""
    with open(path, "w", encoding="ascii") as f:
        f.writelines(f"{service(n)}.{DOMAIN} A {PER_SERVICE}\n" for n in range(services))
        f.writelines(f"{instance_name(i)} A 1\n" for i in range(services * PER_SERVICE))


def write_zone(path, services, tags=()):
    """Writes the records of all services as a zone file, relative to DOMAIN. Every instance has all of `tags`."""
    with open(path, "w", encoding="ascii") as f:
        f.write("$TTL 5\n@ SOA ns hostmaster 1 7200 1800 259200 5\n@ NS ns\nns A 127.0.0.1\n")
        for n in range(services):
            name = service(n)
            for i in range(n * PER_SERVICE, (n + 1) * PER_SERVICE):
                target = f"{instance_id(i)}.{name}"
                f.write(f"{name} A {address(i)}\n{name} SRV 0 1 {PORT} {target}\n{target} A {address(i)}\n")
                f.writelines(f"{tag}.{name} A {address(i)}\n" for tag in tags)
