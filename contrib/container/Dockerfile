# The server, the client and the agent. Build it at the top of the source tree:
#
#     docker build -f contrib/container/Dockerfile -t rollcall .
#
# podman needs --format docker to keep the health check. See docs/installation.md.
ARG BASE=debian:13-slim

FROM $BASE AS build
ARG DEB_BUILD_OPTIONS=
COPY . /src
RUN /src/contrib/package --no-check /debs

FROM $BASE
COPY --from=build /debs/rollcall-server_*.deb /debs/rollcall-server-core_*.deb /debs/rollcall-client_*.deb /tmp/
# The IDs are fixed, so that volumes and secrets keep working with a new image. Group 0 may write too, because
# runtimes assign it to an arbitrary UID, which must also read the configuration. That has no Unix socket, so that /run
# may be read-only.
RUN groupadd --gid 5380 rollcall && useradd --uid 5380 --gid 5380 --shell /usr/sbin/nologin rollcall && \
    apt-get update && \
    apt-get install -qy --no-install-recommends ca-certificates curl systemd-standalone-sysusers /tmp/*.deb && \
    apt-get clean && rm -rf /tmp/*.deb /var/lib/apt/lists/* && \
    install -d -o rollcall -g 0 -m 0770 /var/lib/rollcall /run/rollcall && \
    printf '[dns]\nlisten = 0.0.0.0:5300\n[registry]\nlisten = 127.0.0.1:5380\n' >/etc/rollcall/rollcalld.conf && \
    chmod 0644 /etc/rollcall/rollcalld.conf
USER 5380:5380
VOLUME /var/lib/rollcall
EXPOSE 5300/udp 5300/tcp 5380 8500
# /healthz needs no token.
HEALTHCHECK --interval=10s --start-period=30s \
    CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:8500/healthz"]
CMD ["rollcalld"]
