# `docker compose up` serves the course; `--profile cluster` adds Dask workers.
# README.md explains each privilege.

x-unprivileged: &unprivileged
  image: ${P2PKIT_IMAGE:-p2pkit}
  pull_policy: never          # `make image` builds it; no registry has it
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  init: true

services:
  # Lets both the container's user and the folder's owner edit everything in it.
  # Docker Desktop has no ACLs, and needs none.
  share:
    <<: *unprivileged
    user: "0"
    cap_add: [DAC_READ_SEARCH, FOWNER]
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["${P2PKIT_WORK:-./work}:/student/p2pkit-course"]
    entrypoint:
      - sh
      - -c
      - >-
        owner=$$(stat -c %u .);
        setfacl -RP -m "u:1000:rwX,u:$$owner:rwX,d:u:1000:rwX,d:u:$$owner:rwX" .
        || echo "no ACLs in the work folder; its permissions stay as they are"

  lab:
    <<: *unprivileged
    command:
      - lab
      - --no-browser
      - --ip=0.0.0.0
      - --ServerApp.custom_display_url=http://127.0.0.1:${P2PKIT_PORT:-8888}
    ports: ["127.0.0.1:${P2PKIT_PORT:-8888}:${P2PKIT_PORT:-8888}"]
    environment:
      JUPYTER_PORT: ${P2PKIT_PORT:-8888}
      DASK_SCHEDULER_ADDRESS: tcp://scheduler:8786
    volumes: ["${P2PKIT_WORK:-./work}:/student/p2pkit-course"]
    security_opt:
      - no-new-privileges:true
      - seccomp=./seccomp.json
      - systempaths=unconfined
      - apparmor=unconfined
    networks: [default, cluster]
    depends_on:
      share: {condition: service_completed_successfully}

  scheduler:
    <<: *unprivileged
    profiles: [cluster]
    entrypoint: [dask, scheduler, --no-dashboard]
    networks: [cluster]
    healthcheck: {disable: true}

  worker:
    <<: *unprivileged
    profiles: [cluster]
    entrypoint: [dask, worker, "tcp://scheduler:8786", --nthreads=1, --no-nanny, --no-dashboard]
    networks: [cluster]
    healthcheck: {disable: true}
    depends_on: [scheduler]

networks:
  cluster:
    internal: true
