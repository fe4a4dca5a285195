# The directory with the archive, root.json, the admission key, the tickets, and the list `peers`.
fleet: "{{ playbook_dir }}/.."
# The name of the admission key's file in that directory.
key: ops
# The Debian packages in that directory, for hosts without network access.
packages: "{{ query('fileglob', fleet + '/*.deb') | map('basename') | list }}"
# The group of the hosts, and additional options for upstart-peer.
group: shop
options: ''
# How long the play waits for each host's servers to become ready. Use an empty value to skip the wait if the cluster is already
# down.
ready_within: 30m
