# A server with tokens and TLS, and an application that registers with it. See docs/installation.md.
services:
  # Creates the tokens and a self-signed certificate on the first start.
  setup:
    image: rollcall
    user: "0:5380"
    network_mode: none
    volumes: [server-secrets:/server, web-secrets:/web]
    command:
      - sh
      - -ec
      - |
        [ ! -e /web/ca.pem ] || exit 0
        umask 027
        rollcall token create admin admin --file /server/tokens >/server/admin-token
        rollcall token create web write=web --file /server/tokens >/web/token
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=rollcall \
            -addext subjectAltName=IP:172.28.53.2,IP:127.0.0.1 -keyout /server/key.pem -out /server/cert.pem
        chmod 0640 /server/key.pem
        cp /server/cert.pem /web/ca.pem

  server:
    image: rollcall
    depends_on:
      setup: {condition: service_completed_successfully}
    environment:
      ROLLCALLD_OPT_DNS_LISTEN: 0.0.0.0:53
      ROLLCALLD_OPT_DNS_NS_ADDRESS: 172.28.53.2
      ROLLCALLD_OPT_ACCESS_TOKENS: /secrets/tokens
      ROLLCALLD_OPT_REGISTRY_LISTEN: 0.0.0.0:5380
      ROLLCALLD_OPT_REGISTRY_TLS_CERT: /secrets/cert.pem
      ROLLCALLD_OPT_REGISTRY_TLS_KEY: /secrets/key.pem
      # For `docker compose exec server rollcall ls`.
      ROLLCALL_TOKEN_FILE: /secrets/admin-token
      ROLLCALL_TLS_CA: /secrets/cert.pem
    volumes: [state:/var/lib/rollcall, server-secrets:/secrets:ro]
    networks:
      default: {ipv4_address: 172.28.53.2}
    sysctls: [net.ipv4.ip_unprivileged_port_start=0]
    cap_drop: [ALL]
    read_only: true
    restart: unless-stopped

  # openssl stands in for your application, whose image needs the package rollcall-client.
  web:
    image: rollcall
    depends_on: [server]
    command: rollcall run --service web --address 172.28.53.3 --port 8080 -- openssl s_server -nocert -www -accept 8080
    environment:
      ROLLCALL_SERVER: 172.28.53.2:5380
      ROLLCALL_TOKEN_FILE: /secrets/token
      ROLLCALL_TLS_CA: /secrets/ca.pem
    volumes: [web-secrets:/secrets:ro]
    networks:
      default: {ipv4_address: 172.28.53.3}
    dns: 172.28.53.2
    healthcheck: {disable: true}
    stop_grace_period: 40s # allows for draining

networks:
  default:
    ipam:
      config: [{subnet: 172.28.53.0/24}]

volumes:
  state:
  server-secrets:
  web-secrets:
