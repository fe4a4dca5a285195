# The directory with the archive, root.json, the admission key, the tickets, and the list `peers`.
fleet: "{{ playbook_dir }}/.."
# The name of the admission key's file in that directory.
key: ops
# Debian's packages there, for hosts without a network.
packages: "{{ query('fileglob', fleet + '/*.deb') | map('basename') | list }}"
# The group of the hosts, and further options of upstart-peer.
group: shop
options: ''
# How long the play waits at each host until its servers are ready. With an empty value it does not wait, for a cluster that is down already.
ready_within: 30m
