# Installs peers on the hosts of an inventory, and admits the peers that have no ticket. See docs/tasks/hosts.md.
- hosts: all
  remote_user: root
  gather_facts: false
  # Replicas must not restart together, and the play stops at the first host whose peer does not start or whose servers are not ready.
  serial: 1
  roles: [upstart_peer]
