# Installs peers on the hosts of an inventory, and admits those without a ticket: docs/production.md
- hosts: all
  remote_user: root
  gather_facts: false
  # Replicas must not restart together, and the play stops at the first host whose peer does not start or whose servers are not ready.
  serial: 1
  roles: [upstart_peer]
