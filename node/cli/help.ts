/**
 * The help content of `upstart` (SPEC C23, C24): the order of the commands, their examples, and the fields of their `--json`
 * output. `upstart help` and docs/commands.md are generated from this file and from the command definitions.
 */
import type { Command, HelpConfiguration } from 'commander'
import { FLEET_ENTRIES } from './fleet-help.ts'

export interface Entry {
  /** A short description for the list of all commands. */
  summary: string
  /** Maps an example command line, without the leading `upstart`, to its description. */
  examples: Readonly<Record<string, string>>
  /** Maps each field of the `--json` output to its meaning. A name that ends in `?` marks an optional field. */
  answer: Readonly<Record<string, string>>
  /** Another command whose options this command also accepts. docs/commands.md refers to it instead of repeating them. */
  like?: string
}

/** The fields that appear in the output of many commands. */
export const COMMON_ANSWER = {
  hash: 'SHA-256 of the signed document; other commands accept it as a name',
  path: 'the file or directory that the command wrote, signed or checked',
  version: 'version of the upgrade or root',
  fleet: 'hash that names the fleet',
  peer: 'id of the peer',
  data: 'the data directory',
  answer: 'text of the peer that accepted it, or null',
  signatures: 'number of signatures',
  threshold: 'number of signatures needed',
  notes: 'what you need to know, as sentences'
}
const { hash, path, version, fleet, peer, data, answer, signatures, threshold, notes } = COMMON_ANSWER

/** The output fields of every command that signs a statement. */
export const STATEMENT_ANSWER: Entry['answer'] = {
  what: 'kind of the statement',
  'hash?': hash,
  statement: 'the signed statement',
  'injected?': 'true: a peer accepted it; false: it would have no effect, and was not sent',
  'already?': 'true: everything is as ordered, and nothing was sent; of a pause, `hash` names the one in force',
  'answer?': answer,
  'path?': path,
  'signatures?': signatures,
  'notes?': notes
}
const chains =
  'for each changed class, the check without a specification: `findings` (`severity`, `text`, `history`), the number of responses `compared`, `methods` (with a `gap` if one was not exercised), and other `gaps`'

const statement = (summary: string, examples: Entry['examples'], more: Entry['answer'] = {}): Entry => ({
  summary,
  examples,
  answer: { ...STATEMENT_ANSWER, ...more }
})

const LOOK: Record<string, Entry> = {
  status: {
    summary: 'how far each peer has upgraded',
    examples: {
      'status --watch': 'repeat until interrupted',
      'status --all': 'list all peers of a large fleet',
      'status --json | jq .head.version': 'the newest version that this peer knows'
    },
    answer: { '…': 'a `Status`: [docs/api.md](api.md#status); with `--watch` one on each line' }
  },
  explain: {
    summary: 'why a peer waits, and what to do',
    examples: {
      explain: 'the peer of --peer',
      'explain web-2': 'another peer, by its name or the end of its id, as "upstart status" shows them'
    },
    answer: {
      peer,
      name: '',
      group: '',
      labels: '',
      asked: 'id of the peer that answered',
      at: 'its time',
      connected: 'whether it is connected to the peer',
      left: 'whether the peer left the fleet',
      gone: 'whether it left or was excluded',
      faults: 'of its host: `kind`, `grade`, `text`, `fix`',
      objects:
        '`version`, `target` (0: none), `phase`, `serving`, `reason` and its `kind`, `since`, `waitsFor`, the `statement` that pauses it, `failed` versions, `unwell` (symptoms), `mends` (what to do)'
    }
  },
  wait: {
    summary: 'wait for the outcome of an upgrade',
    examples: {
      'wait 2 --for 30m': 'exit code 0 when every peer runs version 2, else the reason',
      'wait 2 --json | jq -r .outcome': '`done`, `rolled back`, `aborted`, `waits for you` or `time is over`',
      'wait --peers 3 --for 1m': 'after starting peers: until three are connected'
    },
    answer: {
      outcome: '`done`, `rolled back`, `aborted`, `waits for you` or `time is over`',
      version,
      hash,
      done: 'number of peers that run it',
      of: 'number of peers that are to run it',
      reason: '',
      canaries: 'what the canaries have served: `object`, `peers`, `served`, `required`, `text`',
      halt: 'why a guard halts the version (`cause`, `blamesVersion`, `text`, `peers`), or null'
    }
  },
  doctor: {
    summary: 'find faults of a peer and its host',
    examples: {
      'doctor --data /var/lib/upstart-peer/data': 'the host, and the data directory of a peer',
      'doctor --peer /ip4/10.0.0.7/tcp/4101/p2p/12D3KooW… --root root.json': 'a running peer'
    },
    answer: {
      findings: '`about`, `grade` (`good`, `poor`, `bad`), `text`, `mend` (the fix, or null)'
    }
  },
  logs: {
    summary: 'what an object of this host prints',
    examples: {
      'logs Cart --data /var/lib/upstart-peer/data': 'its last lines, with the stacks of errors, then each new line',
      'logs Cart --data /var/lib/upstart-peer/data --last 1000 --no-follow': 'the last thousand lines'
    },
    answer: {
      object: '',
      lines:
        '`at`, `by` (the code that printed it, or `peer`), `text`, `fields`; without `--no-follow` one object a line'
    }
  },
  history: {
    summary: 'upgrades and decisions, in order',
    examples: { 'history --last 100': 'the newest 100 items' },
    answer: {
      peer,
      items: 'oldest first: [`HistoryItem`](api.md#history)'
    }
  },
  call: {
    summary: 'call a method of a class',
    examples: {
      'call KV get greeting --at 1': 'the answer that programs written for version 1 get',
      'call KV put user/1 \'{"name":"ann"}\' --at 1 --group shop --key user/1':
        'with a JSON argument, at the member that the key selects, else at another one',
      'call Seats book 12A ann --at 1 --group shop --key 12A --roster 3':
        'only at the member that the key selects in roster 3'
    },
    answer: { result: 'bytes as `{ base64 }`, large integers as text' }
  }
}

const WRITE: Record<string, Entry> = {
  init: {
    summary: 'write the sources of a version',
    examples: {
      'init shop': 'version 1 of a service, in shop/v1',
      'init shop --class Cart': 'version 1 with a class Cart',
      'init shop --parent v1.upgrade': 'version 2, with the interface and code of version 1',
      'init shop --again 2': 'after "upstart undo": the corrected version 2, as the next version',
      'init --service /srv/notes': 'version 1 of a service that runs already',
      'init --server --unit redis-server.service': 'version 1 of a server that clients connect to directly',
      'init --client lib --running': 'modules in lib for programs that call the fleet over a --gateway'
    },
    answer: {
      directory: '',
      version,
      classes: '',
      files: '',
      next: 'the commands to run next',
      replaces: 'aborted versions that this one replaces',
      notes,
      data: 'with `--service`: `path` of its data, and its `name` in the state directory'
    }
  },
  pack: {
    summary: 'make an upgrade file of sources',
    examples: {
      'pack shop/v1 --sign alice -o v1.upgrade': 'the first version',
      'pack shop/v2 --parent v1.upgrade --sign alice --sign bob': 'the next version, with two signatures',
      'pack shop/v2 --parent v1.upgrade --strict': 'refuse every change that callers notice, unless it is declared'
    },
    answer: {
      path,
      version,
      hash,
      parent: 'hash of the version before',
      classes: '`from` (null: a new class) and `to`',
      bundle: '`length`, number of `pieces`, `sha256`',
      contents: 'for each file: `path`, `bytes`, of these your own `sources`, and `packages` (name → bytes)',
      signatures,
      checked: 'extent of the short check against specifications, or null',
      chains,
      rollback: 'whether `upstart undo` can roll the version back',
      hints: 'doubts of the short check',
      warnings: '',
      typeErrors: 'what the compiler of your project reports; null if types were not checked',
      schedules: 'faults that they do not detect, and the labels that they use'
    }
  },
  dev: {
    summary: 'run classes here, again after each change',
    examples: {
      'dev shop/v1': 'prints how to call them',
      'dev shop/v1 --inspector 9229': 'the same with a debugger',
      'dev shop/v1 --data shop-state': 'starts with the state of the last run'
    },
    answer: {
      class: 'one object a line for each class and version',
      version,
      url: '`POST URL/call/CLASS/METHOD` calls a method',
      methods: '',
      inspector: 'port of the debugger, or null'
    }
  },
  check: {
    summary: 'test that callers do not notice an upgrade',
    examples: {
      'check shop/v2 --parent v1.upgrade': 'takes about ten seconds',
      'check shop/v2 --parent v1.upgrade --strict': 'for CI: also fails for a change that is not declared',
      'check shop/v2 --parent v1.upgrade --effort long --html report.html': 'takes minutes, and writes a web page',
      'check shop/v2 --parent v1.upgrade --replay 5eb76580': 'replays the history that failed, step by step'
    },
    answer: {
      version,
      ok: 'whether the check passed',
      verdict: 'the last line of the report, which says what the result rests on',
      chains,
      classes: '`matrix` of methods, `differences`, `check` (passes, and the shortest history with a violation)',
      added: 'new classes',
      undo: 'as `classes`, for the rollback in the upgrade'
    }
  },
  rehearse: {
    summary: 'run an upgrade on a copy of real state',
    examples: {
      'rehearse v1.upgrade': 'a first version, without state: does it start?',
      'rehearse v2.upgrade --state /var/lib/upstart-peer/data --parent v1.upgrade':
        'on a copy of the state of a stopped peer',
      'rehearse v2.upgrade --state backup --parent v1.upgrade --record': 'and write the figures into the upgrade file',
      'rehearse v2.upgrade --state backup --parent v1.upgrade --requests requests.jsonl':
        'with what clients of a service sent to a peer that was started with --record-requests'
    },
    answer: {
      ok: 'whether every object upgraded',
      objects: 'times in ms, disk space and memory in bytes, `failure`, and the same for the `rollback`',
      recorded: 'new hash with `--record`, or null'
    }
  },
  sim: {
    summary: 'simulate a roll-out',
    examples: {
      'sim --upgrade v2.upgrade --peers 300': 'this upgrade on 300 peers',
      'sim lan-30 --compare rolling,careful --seeds 5': 'two schedules in comparison'
    },
    answer: { '…': 'one object for each run: [docs/simulator.md](simulator.md)' }
  },
  sign: {
    summary: 'add signatures to a file',
    examples: {
      'sign v1.upgrade --key bob --root root.json':
        'checks the key against the root, and prints how many signatures are missing'
    },
    answer: {
      path,
      kind: '`entry`, `statement`, `ticket` or `root`',
      hash,
      present: signatures,
      threshold,
      'needs?': 'for a root: `present` and `threshold`, by the old keys and by the new ones',
      'notes?': notes
    }
  },
  undo: {
    summary: 'roll back the newest version',
    examples: {
      'undo --sign alice --sign bob': 'if version 3 is the newest: version 4, with the code of version 2',
      'undo --sign alice -o back.upgrade': 'only write the file, for another signer'
    },
    answer: {
      path,
      version,
      hash,
      replaces: 'the version that it undoes',
      classes: '`from` and `to`',
      injected: 'false: signatures are missing',
      answer,
      'notes?': notes
    }
  },
  fetch: {
    summary: 'write an upgrade of the fleet to a file',
    examples: { 'fetch 2 -o v2.upgrade': 'for --parent of the next version' },
    answer: { path, version, hash }
  }
}

const ROLL_OUT: Record<string, Entry> = {
  inject: {
    summary: 'send a signed file to the fleet',
    examples: { 'inject v2.upgrade': 'through one peer to all' },
    answer: {
      kind: '`entry`, `statement` or `root`',
      hash,
      'version?': version,
      'what?': 'kind of a statement',
      answer,
      'already?': 'true: a statement that the peer had, or that changes nothing',
      'injected?': 'false: a statement that would have no effect, and was not sent',
      'notes?': 'what keeps peers from it, such as labels in the schedule that no known peer has'
    }
  },
  approve: statement('approve a waiting upgrade', {
    'approve 2 --sign operator': 'version 2, whose schedule contains manual()'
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
  pause: statement('keep peers from beginning upgrades', {
    'pause --sign operator --note "sale until Monday"': 'all upgrades on all peers',
    'pause 2 --label region=eu --expires 2h --sign operator': 'version 2, in one region, for two hours'
  }),
  resume: statement('lift a pause', {
    'resume --sign operator': 'the only pause in force; holds stay',
    'resume 2 --sign operator': 'the pause of version 2'
  }),
  hold: statement('pause one peer, or one label', {
    'hold SCVe2Xo --sign operator': 'one peer, by the end of its id',
    'hold region=eu --sign operator': 'all peers with this label'
  }),
  release: statement('end a hold', { 'release SCVe2Xo --sign operator': 'the hold of this peer' }),
  hasten: statement('skip the conditions of a schedule', {
    'hasten 2 --sign operator': 'for an urgent fix: without canaries and waiting times'
  }),
  abort: statement('stop an upgrade permanently', {
    'abort 2 --sign operator': 'no further peer installs it; peers that run it keep it'
  }),
  retry: statement('try a failed upgrade again', {
    'retry 2 --sign operator': 'on every peer on which it failed',
    'retry 2 --node SCVe2Xo --sign operator': 'on one peer'
  }),
  retire: statement('stop serving old versions', {
    'retire 1 --sign operator': 'refused while a known class calls version 1, or a peer runs it'
  }),
  forget: statement('delete the bundle of an upgrade', {
    'forget 1 --sign operator': 'refused while a known peer has yet to install it'
  })
}

const MEMBERS: Record<string, Entry> = {
  roster: statement('state the members of a group', {
    'roster --group shop --sign operator': 'the members that the peer knows'
  }),
  exclude: statement('remove a member that failed permanently', {
    'exclude SCVe2Xo --group shop --sign operator': 'its disk is lost'
  }),
  leave: statement(
    'take a peer out of the fleet',
    {
      'leave --sign operator': 'the peer of --peer',
      'leave --sign operator --data /var/lib/upstart-peer/data --export /srv/shop':
        'the peer of this host; what it had runs on without it'
    },
    {
      'roster?': 'the answer for the new roster, or null',
      'path?': 'of `--export`',
      'objects?': 'what is there: `className`, `version`, and `unit` and `port`, or the number of `entries`',
      'notes?': notes
    }
  ),
  adopt: {
    summary: 'take over a running service with its data',
    examples: {
      'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --dry-run':
        'the steps, in words',
      'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --at-most 30s':
        'unless clients would wait longer than this',
      'adopt Notes --data /var/lib/upstart-peer/data --undo': 'back to the service, with all later writes'
    },
    answer: {
      class: '',
      peer,
      state: '`adopted`, `returned` (the service has its data), `planned` or `empty`',
      'server?': 'for a server: whether it is `ready`, and the `reason` if it is not',
      'pauseMs?': 'time without service',
      'bytes?': '',
      'changedBytes?': 'copied during this time',
      'notes?': notes,
      'sources?': '`path` and `name` of each `--from`',
      'port?': '',
      'commands?': '`stop`, `disable`, `enable`, `start`'
    }
  },
  return: {
    summary: 'undo "leave", on the host of the peer',
    examples: {
      'return --data /var/lib/upstart-peer/data': 'whether the peer runs or not',
      'return --data /var/lib/upstart-peer/data --from /srv/shop':
        'with what its services have written since the export'
    },
    answer: { data, state: '`joined`, or `stopped` if the peer is not running', notes }
  },
  ready: {
    summary: 'wait until the servers of this host are ready',
    examples: {
      'ready --data /var/lib/upstart-peer/data --for 1h': 'after a restart, before you go on to the next host'
    },
    answer: {
      outcome: '`done` or `time is over`',
      servers: 'names of the servers of this peer',
      'reason?': 'why one of them is not ready'
    }
  },
  backup: {
    summary: 'copy the data of a peer while it runs',
    examples: { 'backup /backups/p1-monday --data /var/lib/upstart-peer/data': 'to a new directory, with checksums' },
    answer: {
      path,
      at: 'time of the copy',
      peer,
      fleet,
      objects: '`version`, and `attempt` (the directory of its state)',
      pauseMs: 'time without service',
      bytes: '',
      leftOut: 'sockets, FIFOs and devices',
      unkept: 'what the file system did not let the copy have, as sentences'
    }
  },
  restore: {
    summary: 'put a backup in the place of lost data',
    examples: {
      'restore /backups/p1-monday --data /var/lib/upstart-peer/data':
        'on the same host or another one; then start the peer',
      'restore p1-monday --data /var/lib/upstart-peer/data --whole-group p2-monday p3-monday':
        'on each host, if every member of a group has lost its state'
    },
    answer: {
      data,
      peer,
      at: 'time of the copy',
      owner: 'number of the user to whom the data belongs',
      objects: '`version`, and the `groups` whose members fill it before it votes',
      merged: 'number of values from the backups of other members',
      notes
    }
  },
  lock: {
    summary: 'postpone upgrades of the local peer',
    examples: { 'lock --data /var/lib/upstart-peer/data --reason backup --for 2h': 'before a backup' },
    answer: { peer, name: '', answer }
  },
  unlock: {
    summary: 'release a lock',
    examples: { 'unlock --data /var/lib/upstart-peer/data': 'after the backup' },
    answer: { peer, name: '', answer }
  }
}

const TRUST: Record<string, Entry> = {
  keygen: {
    summary: 'make a key pair',
    examples: { 'keygen alice --encrypt': 'alice, encrypted with a passphrase, and alice.pub' },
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
        'a release needs two signatures'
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
    examples: { 'root rotate --release 2:alice.pub,carol.pub --sign root': 'replace the key of bob by that of carol' },
    answer: {
      path,
      version,
      hash,
      parent: 'hash of the old root',
      signatures: '`present` and `threshold`, by the old keys and by the new ones',
      complete: 'whether it can be injected',
      entries: 'hashes of old upgrades that stay valid',
      statements: 'the same for statements',
      left: 'number of both that lapse unless another root confirms them',
      revoke: 'ids of holders whose key was replaced: end their tickets with `upstart revoke`'
    }
  },
  'root show': {
    summary: 'show which keys may do what',
    examples: { 'root show': 'the root in the file of UPSTART_ROOT' },
    answer: {
      fleet,
      roots:
        '`version`, `hash`, `expires`, `keys` that signed it, `roles`, and the old `entries` and `statements` that it keeps valid',
      'path?': path
    }
  },
  'root verify': {
    summary: 'check the signatures of a root',
    examples: { 'root verify 2.root.json --root root.json': 'before it is injected' },
    answer: {
      path,
      fleet,
      version,
      hash,
      expires: ''
    }
  },
  admit: {
    summary: 'write the ticket of a peer or an operator',
    examples: {
      'admit 12D3KooW… --sign admission -o p1.ticket': 'a peer, by the id that "upstart-peer --peer-id" prints',
      'admit me.pub --operator --sign admission -o me.ticket': 'an operator, by a public key file'
    },
    answer: {
      path,
      ticket: '',
      signatures,
      threshold,
      'notes?': notes
    }
  },
  revoke: statement('revoke the tickets of a peer', {
    'revoke 12D3KooW… --sign admission': 'peers refuse them within seconds'
  })
}

const COMMAND_LINE: Record<string, Entry> = {
  completion: {
    summary: 'complete commands in your shell',
    examples: {
      'completion bash > ~/.local/share/bash-completion/completions/upstart': 'for every new bash',
      'completion fish > ~/.config/fish/completions/upstart.fish': 'for every new fish'
    },
    answer: { shell: '', script: '' }
  }
}

/** The title of the last chapter, which also lists the `help` command. */
export const LAST_CHAPTER = 'The command line itself'

export const CHAPTERS: Readonly<Record<string, Readonly<Record<string, Entry>>>> = {
  'Set up a fleet and deploy to it': FLEET_ENTRIES,
  'Look at a fleet': LOOK,
  'Write an upgrade': WRITE,
  'Roll it out': ROLL_OUT,
  'Peers and groups': MEMBERS,
  'Keys and trust': TRUST,
  [LAST_CHAPTER]: COMMAND_LINE
}

export const ENTRIES: Readonly<Record<string, Entry>> = Object.assign({}, ...Object.values(CHAPTERS))

/** Configures the command list to show the arguments of each command, but no `[options]` placeholder. */
export const HELP: HelpConfiguration = {
  subcommandTerm: (command) =>
    [
      command.name(),
      ...command.registeredArguments.map((one) => (one.required ? `<${one.name()}>` : `[${one.name()}]`))
    ].join(' '),
  showGlobalOptions: true
}

/** Returns all commands that have no subcommands, keyed by their full names, such as `pack` and `root new`. */
export function commandsOf(program: Command, before = ''): Map<string, Command> {
  return new Map(
    program.commands.flatMap((one) => {
      const name = `${before}${one.name()}`
      return one.commands.length === 0 ? [[name, one] as const] : [...commandsOf(one, `${name} `)]
    })
  )
}

/** Sorts the commands into the chapters of the manual, and adds summaries and examples. */
export function addHelp(program: Command): void {
  const titles = new Map(
    Object.entries(CHAPTERS).flatMap(([title, entries]) =>
      Object.keys(entries).map((name) => [name.split(' ')[0]!, title] as const)
    )
  )
  const order = [...titles.keys()]
  const commands = program.commands as Command[]
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()))
  for (const one of commands) one.helpGroup(`${titles.get(one.name()) ?? 'More'}:`)
  for (const [name, command] of commandsOf(program)) {
    const entry = ENTRIES[name]
    if (entry !== undefined) command.summary(entry.summary).addHelpText('after', () => `\n${examplesText(entry)}`)
  }
  program.addHelpText('after', '\n"upstart help COMMAND" shows the options and examples of a command.')
}

function examplesText({ examples }: Entry): string {
  const lines = Object.entries(examples).flatMap(([line, what]) => [`  # ${what}`, `  upstart ${line}`])
  return ['Examples:', ...lines].join('\n')
}
