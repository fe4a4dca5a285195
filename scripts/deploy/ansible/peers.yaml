# Installs peers on the hosts of an inventory, and admits those without a ticket: docs/production.md
- hosts: all
  remote_user: root
  gather_facts: false
  # Replicas must not restart together, and a release that does not start ends the play at its first host.
  serial: 1
  roles: [upstart_peer]
