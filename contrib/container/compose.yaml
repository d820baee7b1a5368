# A server with tokens and TLS, an agent, a scaled web service, and a client that finds it by name.
# See docs/registering.md.
services:
  # Creates the tokens and a self-signed certificate on the first start.
  setup:
    image: rollcall
    user: "0:5380"
    network_mode: none
    volumes: [server-secrets:/server, agent-secrets:/agent]
    command:
      - sh
      - -ec
      - |
        [ ! -e /agent/ca.pem ] || exit 0
        umask 027
        rollcall token create admin admin --file /server/tokens >/server/admin-token
        rollcall token create agent write=web --file /server/tokens >/agent/token
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=rollcall \
            -addext subjectAltName=IP:172.28.53.253,IP:127.0.0.1 -keyout /server/key.pem -out /server/cert.pem
        chmod 0640 /server/key.pem
        cp /server/cert.pem /agent/ca.pem

  server:
    image: rollcall
    depends_on:
      setup: {condition: service_completed_successfully}
    environment:
      ROLLCALLD_OPT_DNS_LISTEN: 0.0.0.0:53
      ROLLCALLD_OPT_DNS_NS_ADDRESS: 172.28.53.253
      ROLLCALLD_OPT_ACCESS_TOKENS: /secrets/tokens
      ROLLCALLD_OPT_REGISTRY_LISTEN: 0.0.0.0:5380
      ROLLCALLD_OPT_REGISTRY_TLS_CERT: /secrets/cert.pem
      ROLLCALLD_OPT_REGISTRY_TLS_KEY: /secrets/key.pem
      # For `docker compose exec server rollcall ls`.
      ROLLCALL_TOKEN_FILE: /secrets/admin-token
      ROLLCALL_TLS_CA: /secrets/cert.pem
    volumes: [state:/var/lib/rollcall, server-secrets:/secrets:ro]
    networks:
      default: {ipv4_address: 172.28.53.253} # The engine assigns the other addresses from the low end.
    sysctls: [net.ipv4.ip_unprivileged_port_start=0]
    cap_drop: [ALL]
    read_only: true
    restart: unless-stopped

  # Registers the containers that have the label rollcall.service. Access to the engine's socket is equivalent to root
  # on the host, even with :ro, so no other container has it.
  agent:
    image: rollcall
    depends_on: [server]
    command: rollcall agent
    user: "0:5380" # the owner of the socket
    environment:
      ROLLCALL_SERVER: 172.28.53.253:5380
      ROLLCALL_TOKEN_FILE: /secrets/token
      ROLLCALL_TLS_CA: /secrets/ca.pem
      STATE_DIRECTORY: /state
    volumes: [/var/run/docker.sock:/run/docker.sock, agent-secrets:/secrets:ro, agent-state:/state]
    # The instance IDs depend on the agent's host name and address, so both must outlast its container.
    hostname: agent
    networks:
      default: {ipv4_address: 172.28.53.252}
    healthcheck: {disable: true} # The image's check is that of the server.
    cap_drop: [ALL]
    read_only: true
    restart: unless-stopped

  # No port is published, so DNS has the address of each container, and the port that the image exposes.
  web:
    image: nginx
    labels: {rollcall.service: web}
    deploy: {replicas: 3}

  # curl, from the same image, stands in for an application that knows nothing of rollcall.
  client:
    image: nginx
    depends_on: [server]
    dns: 172.28.53.253
    stop_signal: SIGKILL
    command:
      - sh
      - -c
      - while sleep 1; do curl -sS --noproxy '*' -o /dev/null -w '%{http_code} from %{remote_ip}\n' web.service.local; done

networks:
  default:
    ipam:
      config: [{subnet: 172.28.53.0/24}]

volumes:
  state:
  server-secrets:
  agent-secrets:
  agent-state:
