# Two nodes of an application that find each other by the name of their service. Its image is built by the application;
# the companion is inside, as the package brings it.
#
#   DATABASE_URL=postgres://... COOKIE=$(openssl rand -hex 20) docker compose up --scale app=2
services:
  app:
    image: app
    depends_on:
      migrate: { condition: service_completed_successfully }
    environment: &environment
      REMORA_COOKIE: ${COOKIE:?choose a cookie}
      DATABASE_URL: ${DATABASE_URL:?name the PostgreSQL database}
      REMORA_POSTGRES_LEASE: app # Either node then survives the loss of the other.
    # The container's address is the host of the node's name: others reach it there. (In place of the image's own entrypoint,
    # which would take this for its arguments.)
    entrypoint:
      - sh
      - -ec
      - |
        export HOME=/tmp # the VM reads its cookie there; ps would show one in -setcookie
        (umask 077 && printf %s "$$REMORA_COOKIE" >~/.erlang.cookie)
        ERL_FLAGS="-name app@$$(hostname -i)" exec /app/entrypoint.sh run
    # In the application: remora.discover(discovery.dns("app", "app")), for nodes app@ADDRESS of the host name app, and
    # remora.with_drain_timeout(20_000).
    read_only: true
    tmpfs: [/tmp]
    init: true # It reaps orphaned processes.
    stop_grace_period: 45s
    restart: unless-stopped
  migrate:
    image: app
    environment: *environment
    entrypoint: [/app/remora/priv/remora, migrate] # Add --durable for durable entities.
