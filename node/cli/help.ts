/**
 * The help content of `upstart`: the order of the commands, their examples, and the fields of their `--json`
 * output. `upstart help` and docs/reference/commands.md are generated from this file and from the command definitions.
 */
import type { Command } from 'commander'
import { FLEET_ENTRIES } from './fleet/fleet-help.ts'

export interface Entry {
  /** A short description for the list of all commands. */
  summary: string
  /** Maps an example command line, without the leading `upstart`, to its description. */
  examples: Readonly<Record<string, string>>
  /** Maps each field of the `--json` output to its meaning. A name that ends in `?` marks an optional field. */
  answer: Readonly<Record<string, string>>
  /** Another command whose options this command also accepts. docs/reference/commands.md refers to that command instead of repeating the options. */
  like?: string
  /** Whether the command must run on the host of a peer, because it uses the peer's data directory. */
  isLocal?: true
}

/** The fields that appear in the output of many commands. */
export const COMMON_ANSWER = {
  hash: 'SHA-256 of the signed document; other commands accept it as an identifier',
  path: 'the file or directory that the command wrote, signed or checked',
  version: 'version of the upgrade or root',
  fleet: 'hash that identifies the fleet',
  peer: 'id of the peer',
  data: 'the data directory',
  answer: 'response of the peer that accepted it, or null',
  signatures: 'number of signatures',
  threshold: 'number of signatures needed',
  notes: 'additional remarks, as sentences',
  obstacles: 'what will keep it from taking effect, each with `kind`, `text`, `peers`, `fix` and `remedy`',
  remedy: 'the advice in the text, as a list of options'
}
const { hash, path, version, fleet, peer, data, answer, signatures, threshold, notes, obstacles, remedy } =
  COMMON_ANSWER

/** The output fields of every command that signs a statement. */
export const STATEMENT_ANSWER: Entry['answer'] = {
  what: 'kind of the statement',
  'hash?': hash,
  statement: 'the signed statement',
  'injected?': 'true if a peer accepted it; false if it was not sent because it would have no effect',
  'already?':
    'true if the command had already taken effect, so nothing was sent; for a pause, `hash` identifies the active pause',
  'answer?': answer,
  'path?': path,
  'signatures?': signatures,
  'notes?': notes,
  'obstacles?': obstacles,
  'remedy?': remedy
}
const chains =
  'for each changed service, the check without a specification: `findings` (`severity`, `text`, `history`), the number of responses `compared`, `methods` (with a `gap` if one was not exercised), and other `gaps`'

const statement = (summary: string, examples: Entry['examples'], more: Entry['answer'] = {}): Entry => ({
  summary,
  examples,
  answer: { ...STATEMENT_ANSWER, ...more }
})

const { deploy, 'host patch': patch, 'host reboot': reboot, ...SET_UP } = FLEET_ENTRIES

const LOOK: Record<string, Entry> = {
  status: {
    summary: 'show how far each peer has upgraded',
    examples: {
      'status --watch': 'refresh until interrupted',
      'status --verbose': 'add the traffic, the releases, the backups and the address of the dashboard',
      'status --all': 'list all peers of a large fleet',
      'status --json | jq .head.version': 'print the newest version that this peer knows'
    },
    answer: { '…': 'a `Status`: [docs/reference/api.md](api.md#status); with `--watch`, one per line' }
  },
  explain: {
    summary: 'show why a peer is waiting, and what to do about it',
    examples: {
      explain: 'explain the peer given by --peer',
      'explain web-2': 'explain another peer, given by its name or the end of its id'
    },
    answer: {
      peer,
      name: '',
      group: '',
      labels: '',
      asked: 'id of the peer that responded',
      at: 'time on that peer',
      connected: 'whether the two peers are connected',
      left: 'whether the peer left the fleet',
      gone: 'whether it left or was excluded',
      faults: 'problems on its host: `kind`, `grade`, `text`, `fix`',
      problems: 'all problems that concern the peer, the worst first',
      objects:
        'for each service: `version`, `target` (0 if none), `phase`, `serving`, `reason` and its `kind`, `since`, `waitsFor`, the `statement` that pauses it, `failed` versions, `unwell` (symptoms), `mends` (what to do)'
    }
  },
  wait: {
    summary: 'wait for the outcome of an upgrade',
    examples: {
      'wait 2 --for 30m': 'exit with 0 once every peer runs version 2, or report why that did not happen',
      'wait 2 --json | jq -r .outcome': 'print `done`, `rolled back`, `aborted`, `waits for you` or `time is over`',
      'wait --peers 3 --for 1m': 'wait until three peers are connected'
    },
    answer: {
      outcome: '`done`, `rolled back`, `aborted`, `waits for you` or `time is over`',
      version,
      hash,
      done: 'number of peers that run it',
      of: 'number of peers that should run it',
      reason: '',
      remedy: 'what to do next, as [options with commands](../tasks/incidents.md#remedies-in-scripts)',
      canaries: 'what the canaries have served: `object`, `peers`, `served`, `required`, `text`',
      halt: 'why a guard has halted the version (`cause`, `blamesVersion`, `text`, `peers`), or null',
      otherConcerns: 'problems of the fleet that do not concern this version'
    }
  },
  doctor: {
    summary: 'find problems with a peer and its host',
    examples: {
      'doctor --data /var/lib/upstart-peer/data': 'examine this host and the data directory of a peer',
      'doctor --peer /ip4/10.0.0.7/tcp/4101/p2p/12D3KooW… --root root.json': 'examine a running peer'
    },
    answer: {
      findings:
        '`about`, `grade` (`good`, `poor`, `bad`), `text`, `mend` (the fix, or null), `remedy`? (the fix as data)'
    }
  },
  logs: {
    summary: 'show the output of a service',
    isLocal: true,
    examples: {
      'logs Cart --host shop-2': 'follow the output on another host, over ssh',
      'logs Cart --data /var/lib/upstart-peer/data':
        'print the last lines, including stack traces, and follow new output',
      'logs Cart --data /var/lib/upstart-peer/data --last 1000 --no-follow': 'print the last 1000 lines and exit'
    },
    answer: {
      object: '',
      lines:
        '`at`, `by` (the code that printed it, or `peer`), `text`, `fields`; one JSON object per line unless `--no-follow` is given'
    }
  },
  history: {
    summary: 'list upgrades, operator commands and past problems',
    examples: { 'history --last 100': 'show the newest 100 items' },
    answer: {
      peer,
      items: 'oldest first: [`HistoryItem`](api.md#history)',
      events: 'problems, crashes and ends of roll-outs, oldest first: [`FleetEvent`](api.md#history)'
    }
  },
  call: {
    summary: 'call a method of a service',
    examples: {
      'call KV get greeting --at 1': 'call the method as a version 1 client would',
      'call KV put user/1 \'{"name":"ann"}\' --at 1 --group shop --key user/1':
        'pass a JSON argument, and prefer the member that the key selects',
      'call Seats book 12A ann --at 1 --group shop --key 12A --roster 3':
        'call only the member that the key selects in roster 3'
    },
    answer: {
      result: 'bytes as `{ base64 }`, large integers as strings',
      'warning?': 'for a write without a target: `text`, `fix` and `remedy`'
    }
  }
}

const WRITE: Record<string, Entry> = {
  init: {
    summary: 'generate the sources of a version',
    examples: {
      'init shop': 'create version 1 of a service in shop/v1',
      'init shop --class Cart': 'create version 1 with a class named Cart',
      'init shop --parent v1.upgrade': 'create version 2 from the interface and code of version 1',
      'init shop --again 2': 'after "upstart undo", copy version 2 into a new version so that you can fix the code',
      'init --service /srv/notes': 'create version 1 from an existing service',
      'init --server --unit redis-server.service': 'create version 1 from a server that clients connect to directly',
      'init --client lib --running':
        'generate client modules in lib for programs that call the fleet through a --gateway'
    },
    answer: {
      directory: '',
      version,
      classes: '',
      files: '',
      next: 'the commands to run next',
      replaces: 'aborted versions that this one replaces',
      notes,
      data: 'with `--service`: the `path` of each data file or directory, and its `name` in the state directory'
    }
  },
  pack: {
    summary: 'build an upgrade file from sources',
    examples: {
      'pack shop/v1 --sign alice -o v1.upgrade': 'pack and sign the first version',
      'pack shop/v2 --parent v1.upgrade --sign alice --sign bob': 'pack the next version and sign it with two keys',
      'pack shop/v2 --parent v1.upgrade --strict': 'refuse any undeclared change that callers can notice'
    },
    answer: {
      path,
      version,
      hash,
      parent: 'hash of the previous version',
      classes: 'for each service: `from` (null for a new service) and `to`',
      bundle: '`length`, number of `pieces`, `sha256`',
      contents: 'for each file: `path`, `bytes`, the bytes of your own `sources`, and `packages` (name → bytes)',
      signatures,
      checked: 'what the short check against the specifications covered, or null',
      chains,
      rollback: 'whether `upstart undo` can roll the version back',
      hints: 'possible problems that the short check found',
      warnings: '',
      typeErrors: 'errors from the TypeScript compiler of your project; null if types were not checked',
      schedules: 'faults that the schedules do not detect, and the labels that they use'
    }
  },
  dev: {
    summary: 'run services locally and reload on changes',
    examples: {
      'dev shop/v1': 'run the services and print how to call them',
      'dev shop/v1 --inspector 9229': 'also open a debugger port',
      'dev shop/v1 --data shop-state': 'keep the state between runs'
    },
    answer: {
      class: 'one line of JSON is printed for each service and version',
      version,
      url: '`POST URL/call/CLASS/METHOD` calls a method',
      methods: '',
      inspector: 'port of the debugger, or null'
    }
  },
  check: {
    summary: 'test that callers do not notice an upgrade',
    examples: {
      'check shop/v2 --parent v1.upgrade': 'run the default check, which takes about ten seconds',
      'check shop/v2 --parent v1.upgrade --strict': 'in CI, also fail on a change that is not declared',
      'check shop/v2 --parent v1.upgrade --effort long --html report.html':
        'run a thorough check, which takes minutes, and write an HTML report',
      'check shop/v2 --parent v1.upgrade --replay 5eb76580': 'replay a history that failed, step by step'
    },
    answer: {
      version,
      ok: 'whether the check passed',
      verdict: 'the last line of the report, which says what the result is based on',
      chains,
      classes:
        'for each service: `matrix` of methods, `differences`, and `check` (the passes, and the shortest history with a violation)',
      added: 'new services',
      undo: 'like `classes`, but for the rollback packed with the upgrade'
    }
  },
  rehearse: {
    summary: 'run an upgrade on a copy of real state',
    examples: {
      'rehearse v1.upgrade': 'test that a first version starts without any state',
      'rehearse v2.upgrade --state /var/lib/upstart-peer/data --parent v1.upgrade':
        "rehearse on a copy of a stopped peer's state",
      'rehearse v2.upgrade --state backup --parent v1.upgrade --record':
        'also record the measurements in the upgrade file',
      'rehearse v2.upgrade --state backup --parent v1.upgrade --requests requests.jsonl':
        'also replay the client requests that a peer captured with --record-requests'
    },
    answer: {
      ok: 'whether every service upgraded',
      objects:
        'for each service: times in ms, disk space and memory in bytes, `failure`, and the same fields for the `rollback`',
      recorded: 'new hash with `--record`, or null'
    }
  },
  sim: {
    summary: 'simulate a roll-out',
    examples: {
      'sim --upgrade v2.upgrade --peers 300': 'simulate this upgrade on 300 peers',
      'sim lan-30 --compare rolling,careful --seeds 5': 'compare two schedules'
    },
    answer: { '…': 'one object for each run: [docs/reference/simulator.md](simulator.md)' }
  },
  sign: {
    summary: 'add signatures to a file',
    examples: {
      'sign v1.upgrade --key bob --root root.json':
        'sign, check the key against the root, and print how many signatures are missing'
    },
    answer: {
      path,
      kind: '`entry`, `statement`, `ticket` or `root`',
      hash,
      present: signatures,
      threshold,
      'needs?': 'for a root: `present` and `threshold`, counted separately for the old and the new keys',
      'notes?': notes
    }
  },
  fetch: {
    summary: 'download an upgrade file from the fleet',
    examples: { 'fetch 2 -o v2.upgrade': 'download version 2, to use as --parent of the next version' },
    answer: { path, version, hash }
  }
}

const ROLL_OUT: Record<string, Entry> = {
  deploy,
  undo: {
    summary: 'roll back the newest version',
    examples: {
      'undo --sign alice --sign bob': 'if version 3 is the newest, inject version 4 with the code of version 2',
      'undo Db --sign alice': 'roll back only if the newest version belongs to Db, and otherwise print the steps',
      'undo --sign alice -o back.upgrade': 'only write the file, so that another person can sign it'
    },
    answer: {
      path,
      version,
      hash,
      replaces: 'the version that it undoes, or null with `--append`',
      classes: '`from` and `to`',
      injected: 'false if signatures are missing',
      answer,
      next: 'the commands to run next',
      remedy,
      'obstacles?': obstacles,
      'notes?': notes
    }
  },
  inject: {
    summary: 'send a signed file to the fleet',
    examples: { 'inject v2.upgrade': 'send the upgrade to one peer, which forwards it to all others' },
    answer: {
      kind: '`entry`, `statement` or `root`',
      hash,
      'version?': version,
      'what?': 'kind of a statement',
      answer,
      'already?': 'true if the peer already had the statement, or if it changes nothing',
      'injected?': 'false if the statement was not sent because it would have no effect',
      'notes?':
        'anything that prevents peers from installing it, such as a label in the schedule that no known peer has',
      'obstacles?': obstacles,
      'remedy?': remedy
    }
  },
  approve: statement('approve a waiting upgrade', {
    'approve 2 --sign operator': 'approve version 2, whose schedule contains manual()'
  }),
  finish: statement(
    'finish the upgrade of a server',
    {
      'finish --sign operator --wait': 'give up the rollback, and wait until every member has run its "finish" hook'
    },
    {
      version,
      'outcome?': 'with `--wait`: `done`, `waits for you` or `time is over`',
      'done?': 'number of members that have run the hook',
      'of?': 'number of members',
      'reason?': ''
    }
  ),
  pause: statement('stop peers from starting upgrades', {
    'pause --sign operator --note "sale until Monday"': 'pause all upgrades on all peers',
    'pause 2 --label region=eu --expires 2h --sign operator': 'pause version 2 in one region for two hours'
  }),
  resume: statement('lift a pause', {
    'resume --sign operator': 'lift the only active pause; holds are not affected',
    'resume 2 --sign operator': 'lift the pause of version 2'
  }),
  hold: statement('pause upgrades on one peer, or on all peers with a label', {
    'hold SCVe2Xo --sign operator': 'hold one peer, given by the end of its id',
    'hold region=eu --sign operator': 'hold all peers with this label'
  }),
  release: statement('end a hold', { 'release SCVe2Xo --sign operator': 'release the hold on this peer' }),
  hasten: statement('skip the conditions of a schedule', {
    'hasten 2 --sign operator': 'roll out an urgent fix without canaries, delays or rehearsals'
  }),
  findings: {
    summary: 'show examples of what a rehearsal found',
    examples: {
      'findings web-1 --sign operator': 'print the requests and values that differ on the peer web-1',
      'findings --data /var/lib/upstart-peer/data': "do the same on the peer's host, without a key"
    },
    answer: {
      rehearsals: 'for each service, what was `compared`, the `findings`, the `failures`, and what was `skipped`'
    }
  },
  accept: statement(
    'accept the findings of a rehearsal',
    {
      'accept 2 --only Shop:response:GET:/cart --wait': 'accept one intended difference, and wait for the roll-out',
      'accept 2 --sign operator': 'accept all findings about version 2, including those that no peer has made yet'
    },
    { 'accepted?': 'the ids of the accepted findings', 'wait?': 'with `--wait`, the result of `wait`' }
  ),
  abort: statement('stop an upgrade permanently', {
    'abort 2 --sign operator':
      'stop any further peers from installing version 2; peers that already run it are not affected'
  }),
  retry: statement('try a failed upgrade again', {
    'retry 2 --sign operator': 'retry on every peer on which it failed',
    'retry 2 --node SCVe2Xo --sign operator': 'retry on one peer'
  }),
  retire: statement('stop serving old versions', {
    'retire 1 --sign operator': 'retire version 1; this is refused while a known service calls it or a peer runs it'
  }),
  forget: statement('delete the bundle of an upgrade', {
    'forget 1 --sign operator':
      'delete the bundle of version 1; this is refused while a known peer has yet to install it'
  })
}

const MAINTENANCE: Record<string, Entry> = {
  restart: {
    summary: 'restart or reload a service, one member at a time',
    examples: {
      'restart Nats --sign operator':
        'restart every member, the leader last, for example after a change of its settings',
      'restart Nats --reload --sign operator': 'make every member read its new certificate'
    },
    answer: {
      outcome: '`done`, `failed`, `waits for you` or `time is over`',
      object: 'name of the service',
      done: 'number of members that were restarted',
      of: 'number of members',
      members: 'ids of the members that were restarted',
      'remedy?': remedy,
      continued: 'whether the command continued an interrupted restart',
      'reason?': 'why the restart is not complete',
      'peer?': 'id of the member that failed or cannot be reached'
    }
  },
  'host patch': patch,
  'host reboot': reboot,
  maintain: {
    summary: "run a command or reboot when it is this host's turn",
    isLocal: true,
    examples: {
      'maintain --data /var/lib/upstart-peer/data -- unattended-upgrade':
        'update packages while no other member is down',
      'maintain --data /var/lib/upstart-peer/data --reboot':
        'reboot, and keep the other members up until this host is back'
    },
    answer: {
      outcome: '`done`, `failed`, `rebooting`, `leader` or `time is over`',
      ran: 'whether the command was run',
      'exitCode?': 'exit code of the command',
      'basis?': 'why the host could go ahead: `permit`, `alone`, `down`, `forced` or `nested`',
      'reason?': 'what the host was still waiting for',
      'remedy?': remedy,
      'notes?': notes
    }
  },
  ready: {
    summary: 'wait until the servers on this host are ready',
    isLocal: true,
    examples: {
      'ready --data /var/lib/upstart-peer/data --for 1h': 'after a restart, wait before moving on to the next host'
    },
    answer: {
      outcome: '`done` or `time is over`',
      servers: "names of this peer's servers",
      'reason?': 'why one of them is not ready'
    }
  },
  lock: {
    summary: 'postpone upgrades on the local peer',
    isLocal: true,
    examples: {
      'lock --data /var/lib/upstart-peer/data --reason backup --for 2h':
        'postpone upgrades for up to two hours during a backup'
    },
    answer: { peer, name: '', answer }
  },
  unlock: {
    summary: 'release a lock',
    isLocal: true,
    examples: { 'unlock --data /var/lib/upstart-peer/data': 'allow upgrades again after the backup' },
    answer: { peer, name: '', answer }
  }
}

const MEMBERS: Record<string, Entry> = {
  roster: statement("sign the list of a group's members", {
    'roster --group shop --sign operator': 'sign a roster of the members that the peer knows'
  }),
  exclude: statement('remove a member that failed permanently', {
    'exclude SCVe2Xo --group shop --sign operator': 'exclude a member whose disk is lost'
  }),
  leave: statement(
    'take a peer out of the fleet',
    {
      'leave --sign operator': 'remove the peer given by --peer',
      'leave --sign operator --data /var/lib/upstart-peer/data --export /srv/shop':
        'remove the peer on this host, and export its services to run without upstart-peer'
    },
    {
      'roster?': 'the result for the new roster, or null',
      'path?': 'the directory given by `--export`',
      'objects?':
        'for each exported service: `className`, `version`, and `unit` and `port`, or the number of `entries`',
      'notes?': notes
    }
  ),
  adopt: {
    summary: 'take over a running service with its data',
    isLocal: true,
    examples: {
      'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --dry-run':
        'print the steps without running them',
      'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --at-most 30s':
        'adopt the service unless clients would wait longer than 30 seconds',
      'adopt Notes --data /var/lib/upstart-peer/data --undo':
        'return the data to the service, including all later writes'
    },
    answer: {
      class: '',
      peer,
      state: '`adopted`, `returned` (the service has its data), `planned` or `empty`',
      'server?': 'for a server: whether it is `ready`, and the `reason` if it is not',
      'pauseMs?': 'downtime in milliseconds',
      'bytes?': '',
      'changedBytes?': 'bytes copied during the downtime',
      'notes?': notes,
      'sources?': '`path` and `name` of each `--from`',
      'port?': '',
      'commands?': '`stop`, `disable`, `enable`, `start`'
    }
  },
  return: {
    summary: 'bring the peer on this host back after "leave"',
    isLocal: true,
    examples: {
      'return --data /var/lib/upstart-peer/data': 'rejoin the fleet; the peer may be running or stopped',
      'return --data /var/lib/upstart-peer/data --from /srv/shop':
        'also import the data that its services have written since the export'
    },
    answer: {
      data,
      state: '`joined`, or `stopped` if the peer is not running',
      notes,
      remedy: 'the command that signs the next roster'
    }
  }
}

const BACKUPS: Record<string, Entry> = {
  discard: {
    summary: 'delete the state that a peer kept after a migration',
    isLocal: true,
    examples: { 'discard Cart --data /var/lib/upstart-peer/data': 'free the space before the day is over' },
    answer: { deleted: 'the `object`, `version` and `path` of each deleted state' }
  },
  backup: {
    summary: "copy a peer's data while the peer is running",
    isLocal: true,
    examples: {
      'backup /backups/p1-monday --data /var/lib/upstart-peer/data': 'write a backup with checksums to a new directory'
    },
    answer: {
      path,
      at: 'time of the copy',
      peer,
      fleet,
      objects: 'for each service: `version`, and `attempt` (the directory of its state)',
      pauseMs: 'downtime in milliseconds',
      bytes: '',
      leftOut: 'sockets, FIFOs and devices',
      unkept: 'descriptions of anything that the target file system could not preserve',
      'shortfall?': 'what the backup lacks, compared with the last complete one',
      'remedy?': remedy
    }
  },
  rescue: {
    summary: 'put back deleted files that are still open',
    isLocal: true,
    examples: { 'rescue Cart --data /var/lib/upstart-peer/data': 'save a database that was deleted by mistake' },
    answer: {
      outcome: '`rescued`, `discarded`, `intact` or `time is over`',
      object: '',
      files: 'the deleted files',
      reason: 'what the service was still waiting for',
      'notes?': notes
    }
  },
  restore: {
    summary: 'replace lost data with a backup',
    isLocal: true,
    examples: {
      'restore /backups/p1-monday --data /var/lib/upstart-peer/data':
        'restore on the same host or another host, and start the peer afterwards',
      'restore p1-monday --data /var/lib/upstart-peer/data --whole-group p2-monday p3-monday':
        'run this on each host if every member of a group has lost its state'
    },
    answer: {
      data,
      peer,
      at: 'time of the copy',
      owner: 'uid of the user who owns the data',
      objects: 'for each service: `version`, and the `groups` from which it catches up before it votes',
      merged: "number of values taken from other members' backups",
      notes
    }
  }
}

const TRUST: Record<string, Entry> = {
  keygen: {
    summary: 'generate a key pair',
    examples: {
      'keygen alice --encrypt': 'write the private key alice, encrypted with a passphrase, and the public key alice.pub'
    },
    answer: {
      privatePath: '',
      publicPath: '',
      keyid: '',
      encrypted: ''
    }
  },
  'root new': {
    summary: 'write the first root.json of a fleet',
    examples: {
      'root new --root root.pub --release 2:alice.pub,bob.pub --operator operator.pub --sign root':
        'create a root that requires two signatures on each upgrade'
    },
    answer: {
      path,
      fleet,
      signatures,
      threshold
    }
  },
  'root rotate': {
    summary: 'change keys, thresholds or expiry',
    like: 'root new',
    examples: { 'root rotate --release 2:alice.pub,carol.pub --sign root': "replace bob's key with carol's" },
    answer: {
      path,
      version,
      hash,
      parent: 'hash of the old root',
      signatures: '`present` and `threshold`, counted separately for the old and the new keys',
      complete: 'whether it can be injected',
      entries: 'hashes of old upgrades that stay valid',
      statements: 'hashes of old statements that stay valid',
      left: 'number of upgrades and statements that become invalid unless another root confirms them',
      revoke: 'ids of holders whose keys were replaced; revoke their tickets with `upstart revoke`'
    }
  },
  'root show': {
    summary: 'show what each key is allowed to do',
    examples: { 'root show': 'show the root file that UPSTART_ROOT points to' },
    answer: {
      fleet,
      roots:
        'for each root: `version`, `hash`, `expires`, the `keys` that signed it, `roles`, and the old `entries` and `statements` that it keeps valid',
      'path?': path
    }
  },
  'root verify': {
    summary: 'check the signatures of a root',
    examples: { 'root verify 2.root.json --root root.json': 'verify a new root before you inject it' },
    answer: {
      path,
      fleet,
      version,
      hash,
      expires: ''
    }
  },
  admit: {
    summary: 'issue a ticket for a peer or an operator',
    examples: {
      'admit 12D3KooW… --sign admission -o p1.ticket': 'admit a peer by the id that "upstart-peer --peer-id" prints',
      'admit me.pub --operator --sign admission -o me.ticket': 'admit an operator by their public key file',
      'admit ci.pub --watch --sign admission -o ci.ticket': 'admit a pipeline that must not call services'
    },
    answer: {
      path,
      ticket: '',
      signatures,
      threshold,
      'notes?': notes,
      'remedy?': remedy
    }
  },
  revoke: statement('revoke the tickets of a peer', {
    'revoke 12D3KooW… --sign admission': 'revoke the tickets; peers reject them within seconds'
  })
}

const COMMAND_LINE: Record<string, Entry> = {
  completion: {
    summary: 'complete commands in your shell',
    examples: {
      'completion bash > ~/.local/share/bash-completion/completions/upstart': 'install completions for bash',
      'completion fish > ~/.config/fish/completions/upstart.fish': 'install completions for fish'
    },
    answer: { shell: '', script: '' }
  }
}

export const CHAPTERS: Readonly<Record<string, Readonly<Record<string, Entry>>>> = {
  'Set up a fleet and its hosts': SET_UP,
  'Write an upgrade': WRITE,
  'Deploy and roll back': ROLL_OUT,
  'Look at a fleet': LOOK,
  'Restart, patch and reboot': MAINTENANCE,
  'Peers and groups': MEMBERS,
  Backups: BACKUPS,
  'Keys and trust': TRUST,
  'The command line itself': COMMAND_LINE
}

export const ENTRIES: Readonly<Record<string, Entry>> = Object.assign({}, ...Object.values(CHAPTERS))

/** Returns all commands that have no subcommands, keyed by their full names, such as `pack` and `root new`. */
export function commandsOf(program: Command, before = ''): Map<string, Command> {
  return new Map(
    program.commands.flatMap((one) => {
      const name = `${before}${one.name()}`
      return one.commands.length === 0 ? [[name, one] as const] : [...commandsOf(one, `${name} `)]
    })
  )
}
