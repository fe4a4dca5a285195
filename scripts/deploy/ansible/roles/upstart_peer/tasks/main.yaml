- name: find out whether the peer has been set up before
  ansible.builtin.command: systemctl is-enabled upstart-peer
  register: before
  changed_when: false
  failed_when: false

- name: copy the release
  ansible.builtin.copy:
    src: "{{ fleet }}/{{ item }}"
    dest: ~/
  loop: "{{ ['install', 'upstart-peer.tar.gz'] + packages }}"

# The checksum is written last, so that an installation that failed halfway is retried.
- name: install it
  ansible.builtin.shell: |
    set -e
    if sha256sum upstart-peer.tar.gz | cmp -s - /opt/upstart-peer/current/archive.sha256; then exit; fi
    {% if packages %}dpkg --install --refuse-downgrade {{ packages | map('quote') | join(' ') }}{% endif +%}
    sh install upstart-peer.tar.gz
    sha256sum upstart-peer.tar.gz >/opt/upstart-peer/current/archive.sha256
    echo changed
  args:
    chdir: "~"
  register: installed
  changed_when: "'changed' in installed.stdout_lines"

- name: copy the root of the fleet
  ansible.builtin.copy:
    src: "{{ fleet }}/root.json"
    dest: /etc/upstart-peer/root.json
    mode: '0644'

- name: ask for the id of the peer
  ansible.builtin.command: runuser -u upstart-peer -- upstart-peer --config /etc/upstart-peer/peer.yaml --peer-id
  args:
    chdir: /
  register: id
  changed_when: false

# A reinstalled host has a new peer id, which no longer matches its ticket.
- name: admit it
  ansible.builtin.shell: >-
    mkdir -p tickets && grep -qs {{ id.stdout }} tickets/{{ inventory_hostname }}
    || upstart admit {{ id.stdout }} --root root.json --sign {{ key | quote }} -o tickets/{{ inventory_hostname }}
  args:
    chdir: "{{ fleet }}"
  register: admitted
  changed_when: admitted.stdout != ''
  delegate_to: localhost

- name: list its address
  ansible.builtin.lineinfile:
    path: "{{ fleet }}/peers"
    regexp: ^/dns4/{{ inventory_hostname | regex_escape }}/
    line: /dns4/{{ inventory_hostname }}/tcp/4001/p2p/{{ id.stdout }}
    create: true
  delegate_to: localhost

- name: copy its ticket
  ansible.builtin.copy:
    src: "{{ fleet }}/tickets/{{ inventory_hostname }}"
    dest: /etc/upstart-peer/peer.ticket
    mode: '0644'

- name: configure it
  ansible.builtin.shell: >-
    upstart-peer --config peer.yaml --name {{ inventory_hostname }} --group {{ group }} --ticket /etc/upstart-peer/peer.ticket
    {% for one in lookup('file', fleet + '/peers').splitlines()[:2] %} --bootstrap {{ one }}{% endfor %}
    {{ options }} --write-config new.yaml
    && if cmp -s new.yaml peer.yaml; then rm new.yaml; else mv new.yaml peer.yaml; echo changed; fi
  args:
    chdir: /etc/upstart-peer
  register: configured
  changed_when: "'changed' in configured.stdout_lines"

# Ansible would skip a handler if an earlier task failed. Instead, the host records what the peer was last restarted with.
- name: restart it if its release, root or configuration has changed since
  ansible.builtin.shell: |
    set -e
    wanted=$(sha256sum /opt/upstart-peer/current/archive.sha256 root.json peer.yaml)
    if [ "$wanted" = "$(cat started.sha256 2>/dev/null)" ]; then exit; fi
    systemctl restart upstart-peer
    echo "$wanted" >started.sha256
    echo changed
  args:
    chdir: /etc/upstart-peer
  register: restarted
  changed_when: "'changed' in restarted.stdout_lines"

- name: start it, also at each boot
  ansible.builtin.systemd:
    name: upstart-peer
    enabled: true
    state: started

# This task runs even if nothing has changed, so that a rerun does not skip the host at which the last play stopped. The play does
# not wait for a new host, because its servers may need the later hosts to form a quorum.
- name: wait until its servers are ready
  ansible.builtin.command: sh install --wait {{ ready_within | quote }}
  args:
    chdir: "~"
  changed_when: false
  when: before.rc == 0 and ready_within != ''
