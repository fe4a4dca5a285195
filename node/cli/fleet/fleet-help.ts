/** The help entries for the commands in `fleet-commands.ts`. */
export const FLEET_ENTRIES = {
  'fleet new': {
    summary: 'create a fleet in this directory',
    examples: {
      'fleet new shop': 'create the keys, the root, your ticket and the context file',
      'fleet new shop --local 3': 'also start three peers on this machine for practice'
    },
    answer: { name: '', fleet: '', path: 'the context file', peers: 'their addresses', notes: '' }
  },
  'fleet stop': {
    summary: 'stop a practice fleet',
    examples: { 'fleet stop': 'stop the peers and keep their data' },
    answer: { name: '', stopped: 'names of the peers that were running' }
  },
  deploy: {
    summary: 'release the next version of a service',
    examples: {
      'deploy shop': 'deploy the newest version in the directory shop',
      'deploy shop --dry-run': 'show what would change, and which members would restart',
      'deploy shop --undo-on-failure --for 2h': 'roll the version back if it causes the roll-out to halt'
    },
    answer: {
      outcome:
        'as for `upstart wait`, or `dry run`, `needs signatures`, `undone`, or `undoing` if the rollback is not complete',
      version: '',
      path: 'the upgrade file',
      reason: '',
      next: 'the commands to run next',
      'remedy?': 'the advice in the text, as a list of options',
      'obstacles?': 'as for `upstart inject`',
      'rehearsals?': 'for each peer and service, what was `compared`, the `findings`, and what was `skipped`',
      'services?':
        'with --dry-run, the plan for each `class`: its `kind`, `members` (with `peers`, `changes`, `restarts` and `triedHooks`), `order`, `rehearsal`, `rollback`, and what is `unknown`',
      'warnings?': 'the hooks that failed their trial on the connected peer without halting the roll-out',
      'rollback?': 'the result of `upstart wait` for the rollback'
    }
  },
  renew: {
    summary: 'renew all tickets',
    examples: {
      renew: 'renew the tickets of all members, and your own',
      'renew --operator ci.ticket': 'also renew the ticket of your CI pipeline',
      'renew --dry-run': 'only list the tickets that would be renewed'
    },
    answer: {
      expires: '',
      members: 'ids of the current members',
      renewed: 'for each ticket: `peer`, `name`, `number`, and `by` (how the ticket was delivered)',
      skipped: 'revoked and departed peers: `peer`, `name`, `reason`',
      failed: 'members that did not confirm: `peer`, `name`, `reason`',
      notes: ''
    }
  },
  'host add': {
    summary: 'install and start peers over ssh',
    examples: {
      'host add root@shop-1 root@shop-2 root@shop-3 --group shop': 'set up a group of three replicas',
      'host add --set gateway+=Cart@1=0.0.0.0:8080': 'open a listener on all hosts, without restarting their peers',
      'host add root@shop-1 --set http=0.0.0.0:7070': 'change a setting on one host'
    },
    answer: {
      hosts: '`name`, `address`, `group`, `ssh`',
      waiting:
        'hosts that are not in the roster yet, because a replicated class accepts one new member at a time; the exit code is then 5',
      restarted: 'names of the hosts whose peers were restarted for new settings',
      notes: ''
    }
  },
  'host remove': {
    summary: 'take a host out of the fleet',
    examples: {
      'host remove shop-3': 'remove a running host',
      'host remove shop-3 --failed': 'remove a host that has failed permanently'
    },
    answer: { name: '', peer: '', notes: '' }
  },
  'host replace': {
    summary: 'move a peer to another host',
    examples: {
      'host replace shop-3 root@shop-4': 'move the peer without losing any acknowledged write',
      'host replace shop-3 root@shop-4 --backup backups/shop-3/Monday':
        'restore the peer from a backup after the old host was lost'
    },
    answer: { host: '`name`, `address`, `group`, `ssh`', peer: '', notes: '' }
  },
  'host update': {
    summary: 'install a release of upstart-peer',
    examples: {
      'host update': 'install this release on all hosts',
      'host update shop-1 --archive next.tar.gz': 'install another release on one host'
    },
    answer: { hosts: '`name`, `release`, `restarted`', notes: '' }
  },
  'host reboot': {
    summary: 'reboot hosts, one at a time',
    examples: {
      'host reboot': 'reboot all hosts, with the leader last',
      'host reboot shop-1 shop-2': 'reboot only these hosts'
    },
    answer: { rebooted: 'names of the hosts, in the order in which they were rebooted' }
  },
  'host patch': {
    summary: 'install system updates, one host at a time',
    examples: {
      'host patch': 'patch all hosts, with the leader last',
      'host patch --dry-run': 'show the updates, and the services that still use replaced libraries'
    },
    answer: {
      hosts:
        '`name` and `state`; what was done (`installed`, `restarted`, `rebooted`); and what is left (`updates`, `forRecipes`, `keptBack`, `replaced`, `otherUnits`, `rebootNeed`, `isInterrupted`)',
      notes: '',
      remedy: 'the advice in the notes, as a list of options'
    }
  },
  'host archive': {
    summary: 'build the archive that is installed on hosts',
    examples: {
      'host archive -o upstart-peer.tar.gz':
        'build the archive in advance, for hosts or operators without internet access'
    },
    answer: { path: '', sha256: '' }
  }
}
