site_name: p2pkit
site_description: Read, run, watch, break and mend peer-to-peer protocols.
docs_dir: docs
site_dir: site
exclude_docs: pictures.py
strict: true

theme:
  name: material
  font: false            # asks nobody: the reader's own fonts
  features:
    - navigation.sections
    - content.code.copy

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: ["."]
          options:
            docstring_style: numpy
            docstring_options:
              warn_unknown_params: false    # of structs it sees no signature
            heading_level: 3
            members_order: source
            show_root_heading: true
            show_root_full_path: false
            show_source: false
            show_symbol_type_heading: true

markdown_extensions:
  - admonition
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Home: index.md
  - Your first protocol: first_protocol.md
  - Test your protocol: testing.md
  - Describe and package it: own_package.md
  - Learning:
      - Lectures: lectures.md
      - Labs for students: students.md
      - Glossary: glossary.md
  - Using:
      - Topologies and churn traces: inputs.md
      - Views: views.md
      - Packets: packets.md
      - Attacks: attacks.md
      - Routers and relays: routers.md
      - Many machines: machines.md
      - Large clusters: scale.md
      - Reference:
          - reference/index.md
          - Cluster: reference/cluster.md
          - Protocols: reference/protocols.md
          - Seeing and checking: reference/observe.md
          - Faults and attacks: reference/faults.md
          - Harness: reference/harness.md
      - Stability: stability.md
  - Systems:
      - Chord: chord.md
      - Swarm: swarm.md
      - IPFS: ipfs.md
      - Stores: storage.md
      - Streams and updates: delivery.md
      - Volunteer computing: volunteers.md
      - Bitcoin: bitcoin.md
  - Teaching:
      - Labs for teachers: teachers.md
      - Writing a lab: writing_labs.md
      - Grading: grading.md
  - How it is built:
      - Architecture: architecture.md
      - Processes: processes.md
      - Captures: captures.md
