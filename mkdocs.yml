# The documentation. `make docs` builds it into site/, which needs no server and no network; `make docs-serve` shows it while
# it is written. tools/generate.py writes the references into their pages, and docs/hooks/pages.py includes other files.

site_name: raftbook
site_description: A replicated limit order book in Python. It keeps trading when a machine dies, and every participant has a live copy of the book.
site_url: ""
copyright: MIT licensed
docs_dir: docs
site_dir: site
strict: true
exclude_docs: |
  hooks/
  images/*.svg

hooks:
  - docs/hooks/pages.py

watch:
  - raftbook
  - CHANGELOG.md

theme:
  name: material
  font: false                   # Fonts of the reader's own system: nothing is fetched from anywhere.
  logo: assets/logo.svg
  favicon: assets/logo.svg
  icon:
    repo: material/source-branch
  palette:
    - media: "(prefers-color-scheme)"
      primary: custom
      accent: custom
      toggle: { icon: material/brightness-auto, name: Switch to light mode }
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: { icon: material/brightness-7, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: { icon: material/brightness-4, name: Switch to the system's mode }
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - navigation.indexes
    - navigation.sections
    - navigation.tabs
    - navigation.top
    - search.highlight
    - search.suggest
    - toc.follow

extra_css:
  - assets/extra.css

extra:
  generator: false
  polyfills:
    # What search needs where the site is opened from a folder; named here, so that it is not fetched from a CDN.
    - assets/javascripts/iframe-worker.js

plugins:
  - search
  - offline

markdown_extensions:
  - admonition
  - attr_list
  - def_list
  - md_in_html
  - sane_lists
  - tables
  - toc:
      permalink: true
      toc_depth: 3
  - pymdownx.details
  - pymdownx.highlight:
      anchor_linenums: false
  - pymdownx.inlinehilite
  - pymdownx.superfences
  - pymdownx.tabbed:
      alternate_style: true

validation:
  nav:
    omitted_files: warn
    not_found: warn
    absolute_links: warn
  links:
    not_found: warn
    anchors: warn
    absolute_links: warn
    unrecognized_links: warn

nav:
  - Home: index.md
  - Tutorials:
      - quick-start.md
      - market-maker.md
      - three-machines.md
  - Trade:
      - page.md
      - terminal.md
      - instances.md
      - python-client.md
      - retries.md
      - back-end.md
      - linked-orders.md
      - history.md
      - engine.md
  - Operate:
      - Markets:
          - prediction-market.md
          - power.md
          - firms.md
          - money.md
          - schedules.md
          - contracts.md
          - corrections.md
          - account-limits.md
          - operating/daily-work.md
          - operating/page.md
          - operating/database.md
      - Machines:
          - operating/index.md
          - operating/security.md
          - operating/monitoring.md
          - operating/backup-and-restore.md
          - operating/rolling-upgrade.md
          - operating/members.md
          - operating/history.md
          - operating/reverse-proxy.md
          - operating/setups.md
          - operating/compose.md
          - operating/kubernetes.md
          - operating/distance.md
  - Emergencies:
      - operating/emergencies.md
      - operating/lost-majority.md
      - operating/replacing-a-machine.md
      - operating/disk-full.md
      - operating/lost-key.md
  - Concepts:
      - concepts.md
      - promises.md
      - check-the-venue.md
  - Extras:
      - The sandbox:
          - sandbox.md
          - in-memory.md
          - reference/sandbox.md
          - reference/in-memory.md
      - Binance's API:
          - binance/index.md
          - binance/clients.md
          - binance/failures.md
          - reference/binance.md
      - FIX:
          - fix.md
          - reference/fix.md
      - Order and price files:
          - order-files.md
          - reference/order-files.md
          - reference/price-files.md
      - Classes and rosters:
          - group.md
          - reference/rosters.md
      - The maker:
          - maker.md
          - reference/maker.md
      - Shards:
          - operating/sharding.md
          - reference/gateway.md
      - Simulator and benchmarks:
          - simulator.md
          - benchmarks.md
  - Reference:
      - order-semantics.md
      - reference/commands.md
      - reference/errors.md
      - reference/platforms.md
      - changelog.md
      - Protocols:
          - reference/http.md
          - reference/websocket.md
          - reference/binary.md
          - reference/stamps.md
      - Python:
          - reference/python-client.md
          - reference/python-modules.md
          - reference/connections.md
          - reference/watch.md
          - reference/instances.md
          - reference/engine.md
      - Markets:
          - reference/markets.md
          - reference/pages.md
      - Machines:
          - reference/configuration.md
          - reference/node.md
          - reference/monitoring.md
          - reference/security.md
          - reference/proxies.md
          - reference/deployment-files.md
          - reference/backups.md
          - reference/database.md
          - reference/older-venues.md
          - operating/capacity.md
  - Inside:
      - contributing.md
      - architecture.md
      - decisions.md
      - recipes.md
      - testing.md
      - cluster.md
      - serving.md
      - sending.md
      - pysyncobj.md
      - comparison.md
