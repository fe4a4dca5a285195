/** Lists user mistakes and what the error message for each must contain. messages.test.ts runs them. */

const NOBODY = '12D3KooWE9ZjYQB1PF3a2QBJLTs2fLHTE6x2Tje5aEwyEZ73FwWK'

export interface Case {
  /** A description of the mistake. */
  about: string
  program?: 'upstart' | 'upstart-peer'
  /** `@peer` stands for the address of the running peer, and `@id` for its id. File names refer to the shared test directory. */
  args: string[]
  name: string
  code: 1 | 2
  /** What the message must name: the culprit (a file, address, version or class), and the command, option or file of the fix. */
  names: string[]
  /** There is nothing to fix. */
  needsNothing?: true
}

const online = (...args: string[]): string[] => [...args, '--root', 'root.json', '--peer', '@peer']
const packed = (...args: string[]): string[] => ['pack', ...args, '--root', 'root.json', '--out', 'x.upgrade']
const daemon = (...args: string[]): Pick<Case, 'program' | 'args'> => ({ program: 'upstart-peer', args })

const UNREACHABLE = `/ip4/127.0.0.1/tcp/1/p2p/${NOBODY}`
const unreachable = (...args: string[]): Case => ({
  about: `unreachable peer: ${args[0]}`,
  args: [...args, '--root', 'root.json', '--peer', UNREACHABLE],
  name: 'Unreachable',
  code: 1,
  names: ['127.0.0.1 port 1']
})
const wrongRoot = (...args: string[]): Case => ({
  about: `wrong root: ${args[0]}`,
  args: [...args, '--root', 'other.json', '--peer', '@peer'],
  name: 'WrongFleet',
  code: 1,
  names: ['@id', 'root.json']
})
const missingKey = (...args: string[]): Case => ({
  about: `missing key: ${args[0]}`,
  args,
  name: 'Usage',
  code: 2,
  names: ['nokey: ', 'upstart keygen']
})
/** A case for the directory `name`, which is a damaged copy of a used data directory. */
const damaged = (name: string, ...names: string[]): Case => ({
  about: `damaged data directory: ${name}`,
  ...daemon('--data', name, '--root', 'root.json'),
  name: 'DamagedStore',
  code: 1,
  names
})

export const sign = ['--sign', 'me']
export const CASES: Case[] = [
  unreachable('status'),
  unreachable('inject', 'v1.upgrade'),
  unreachable('call', 'IntSet', 'contains', '1', '--at', '1'),
  unreachable('pause', ...sign),
  unreachable('resume', ...sign),
  unreachable('roster', '--group', 'g', ...sign),
  unreachable('abort', '1', ...sign),
  unreachable('approve', '1', ...sign),
  unreachable('retry', '1', ...sign),
  unreachable('retire', '1', ...sign),
  unreachable('forget', '1', ...sign),
  unreachable('exclude', NOBODY, '--group', 'g', ...sign),
  unreachable('leave', ...sign),
  {
    about: 'unreachable peer: another one answers there',
    args: ['status', '--root', 'root.json', '--peer', `@port/p2p/${NOBODY}`],
    name: 'Unreachable',
    code: 1,
    names: ['@id']
  },
  wrongRoot('status'),
  wrongRoot('call', 'IntSet', 'contains', '1', '--at', '1'),
  wrongRoot('pause', '--sign', 'other'),
  {
    about: 'wrong root: inject',
    args: online('inject', 'other.upgrade'),
    name: 'WrongFleet',
    code: 1,
    names: ['other.upgrade', 'root.json']
  },
  {
    about: 'wrong root: pack',
    args: ['pack', 'v2', '--root', 'other.json', '--parent', 'v1.upgrade', '--out', 'x.upgrade'],
    name: 'WrongFleet',
    code: 1,
    names: ['version 1', 'root.json']
  },
  {
    about: 'wrong root: a file that is none',
    args: ['status', '--root', 'me.pub', '--peer', '@peer'],
    name: 'Malformed',
    code: 1,
    names: ['me.pub', 'public key']
  },
  {
    about: 'wrong root: upstart-peer, data of another fleet',
    ...daemon('--data', 'used', '--root', 'other.json'),
    name: 'WrongFleet',
    code: 1,
    names: ['used', 'root.json', '--data']
  },
  {
    about: 'wrong root: upstart-peer, a file that is none',
    ...daemon('--data', 'fresh', '--root', 'me.pub'),
    name: 'Malformed',
    code: 1,
    names: ['--root me.pub', 'public key']
  },
  {
    about: 'stale parent: inject a second version 1',
    args: online('inject', 'second.upgrade'),
    name: 'StaleParent',
    code: 1,
    names: ['version 1', 'version 2']
  },
  {
    about: 'stale parent: pack on the wrong one',
    args: packed('v2', '--parent', 'v2.upgrade'),
    name: 'StaleParent',
    code: 1,
    names: ['version 2', 'version 1', '--parent']
  },
  {
    about: 'wrong version order: inject version 3 before 2',
    args: online('inject', 'v3.upgrade'),
    name: 'StaleParent',
    code: 1,
    names: ['version 3', 'version 2']
  },
  {
    about: 'wrong version order: pack without a parent',
    args: packed('v2'),
    name: 'StaleParent',
    code: 1,
    names: ['version 2', 'version 1', '--parent']
  },
  {
    about: 'wrong version order: call a version that is not there',
    args: online('call', 'IntSet', 'contains', '1', '--at', '9', '--timeout', '2s'),
    name: 'Unavailable',
    code: 1,
    names: ['version 9', 'the newest upgrade is version 1']
  },
  {
    about: 'wrong version order: a statement about a version that is not there',
    args: online('pause', '9', ...sign),
    name: 'Usage',
    code: 2,
    names: ['9']
  },
  missingKey('pack', 'v1', '--root', 'root.json', '--sign', 'nokey'),
  missingKey('sign', 'v1.upgrade', '--key', 'nokey'),
  missingKey('root', 'new', '--root', 'nokey'),
  missingKey(...online('pause', '--sign', 'nokey')),
  missingKey(...online('exclude', NOBODY, '--group', 'g', '--sign', 'nokey')),
  {
    about: 'missing key: none given',
    args: online('pause'),
    name: 'Unsigned',
    code: 1,
    names: ['--sign KEYFILE']
  },
  {
    about: 'missing key: one without the role',
    args: online('pause', '--sign', 'other'),
    name: 'UnknownKey',
    code: 1,
    names: ['key ']
  },
  {
    about: 'unknown class: pack',
    args: packed('noclass', '--parent', 'v1.upgrade'),
    name: 'UnknownClass',
    code: 1,
    names: ['StrSet']
  },
  {
    about: 'unknown class: call',
    args: online('call', 'StrSet', 'contains', '1', '--at', '1', '--timeout', '1h'),
    name: 'Unavailable',
    code: 1,
    names: ['StrSet', 'IntSet']
  },
  {
    about: 'incompatible interface that an unnamed class still calls: no past SO',
    args: packed('nopast', '--parent', 'two.upgrade'),
    name: 'Malformed',
    code: 1,
    names: ['insert', 'class Counter', 'past adapter']
  },
  {
    about: 'incompatible interface that an unnamed class still calls: no subtype',
    args: packed('subtype', '--parent', 'two.upgrade'),
    name: 'Malformed',
    code: 1,
    names: ['insert', 'past adapter']
  },
  damaged('garbage', 'peer.sqlite', 'restore'),
  damaged('empty', 'peer.sqlite', 'restore'),
  damaged('nostore', 'peer.sqlite', 'restore'),
  damaged('badkey', 'peer.key', 'backup'),
  damaged('nokeyfile', 'peer.key', '@id', 'backup'),
  damaged('otherkey', 'peer.key', 'backup'),
  damaged('badrecord', 'host/processes/7.json'),
  {
    about: 'damaged data directory: open to others',
    ...daemon('--data', 'open', '--root', 'root.json'),
    name: 'Usage',
    code: 1,
    names: ['chmod 700 ', '/open']
  },
  // Mistakes of new users.
  {
    about: 'a number that is none',
    ...daemon('--data', 'new', '--root', 'root.json', '--memory-limit', '1g'),
    name: 'Usage',
    code: 2,
    names: ['--memory-limit', '1g', 'upstart-peer --help']
  },
  {
    about: 'what cannot be allowed',
    ...daemon('--data', 'new', '--root', 'root.json', '--allow', 'net'),
    name: 'Usage',
    code: 2,
    names: ['--allow', 'network']
  },
  {
    about: 'the root that a command below another one needs',
    args: ['root', 'rotate', '--sign', 'me'],
    name: 'Usage',
    code: 2,
    names: ['--root', 'UPSTART_ROOT', 'upstart root rotate --help']
  },
  {
    about: 'a mistyped command',
    args: ['statu', '--root', 'root.json'],
    name: 'Usage',
    code: 2,
    names: ["'statu'", 'status?']
  },
  {
    about: 'help for a mistyped command',
    args: ['help', 'statu'],
    name: 'Usage',
    code: 2,
    names: ["'statu'", 'status?']
  },
  {
    about: 'a mistyped flag',
    args: ['status', '--root', 'root.json', '--pear', '@peer'],
    name: 'Usage',
    code: 2,
    names: ['--pear', '--peer?', 'upstart status --help']
  },
  {
    about: 'a flag of upstart-peer',
    args: ['status', '--root', 'root.json', '--bootstrap', '@peer'],
    name: 'Usage',
    code: 2,
    names: ['--bootstrap', '--peer ADDRESS']
  },
  {
    about: 'a mistyped flag of upstart-peer',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--lissten', 'x'),
    name: 'Usage',
    code: 2,
    names: ['--lissten', 'upstart-peer --help']
  },
  {
    about: 'the version of an upgrade as an option',
    args: packed('v2', '--version', '2'),
    name: 'Usage',
    code: 2,
    names: ['--version', 'upgrade.ts']
  },
  {
    about: 'an option that the environment may give',
    args: ['status', '--peer', '@peer'],
    name: 'Usage',
    code: 2,
    names: ['--root', 'UPSTART_ROOT']
  },
  {
    about: 'no peer named',
    args: ['status', '--root', 'root.json'],
    name: 'Usage',
    code: 2,
    names: ['UPSTART_PEER']
  },
  {
    about: 'an address as browsers have it',
    args: ['status', '--root', 'root.json', '--peer', '127.0.0.1:4001'],
    name: 'Usage',
    code: 2,
    names: ['127.0.0.1:4001', '/ip4/127.0.0.1/tcp/4001/p2p/PEER']
  },
  {
    about: 'a directory instead of an upgrade file',
    args: online('inject', 'v1'),
    name: 'Usage',
    code: 2,
    names: ['v1: ', 'directory']
  },
  {
    about: 'a directory instead of the parent',
    args: packed('v2', '--parent', 'v1'),
    name: 'Usage',
    code: 2,
    names: ['v1: ', 'upstart pack']
  },
  {
    about: 'a directory instead of root.json',
    args: ['status', '--root', 'v1', '--peer', '@peer'],
    name: 'Usage',
    code: 2,
    names: ['v1: ', 'root.json']
  },
  {
    about: 'a directory that is not there to write to',
    args: ['keygen', 'nodirectory/key'],
    name: 'Usage',
    code: 2,
    names: ['nodirectory/key']
  },
  {
    about: 'a key that exists',
    args: ['keygen', 'me'],
    name: 'Usage',
    code: 2,
    names: ['me ']
  },
  {
    about: 'a root that exists',
    args: ['root', 'new', '--open', '--root', 'me.pub', '--sign', 'me'],
    name: 'Usage',
    code: 2,
    names: ['root.json']
  },
  {
    about: 'a file instead of a data directory',
    ...daemon('--data', 'me.pub', '--root', 'root.json'),
    name: 'Usage',
    code: 1,
    names: ['me.pub']
  },
  {
    about: 'a data directory where nothing can be made',
    ...daemon('--data', '/proc/peer/data', '--root', 'root.json'),
    name: 'Usage',
    code: 1,
    names: ['/proc/peer ']
  },
  {
    about: 'nothing said to upstart-peer',
    ...daemon(),
    name: 'Usage',
    code: 2,
    names: ['--data']
  },
  {
    about: 'wait: a hash that no upgrade has',
    args: online('wait', 'deadbeef'),
    name: 'Usage',
    code: 2,
    names: ['deadbeef']
  },
  {
    about: 'undo: of the first version',
    args: online('undo', ...sign),
    name: 'Usage',
    code: 2,
    names: ['version 1', 'upstart init --running', 'upstart deploy']
  },
  {
    about: 'backup: of what is no peer',
    args: ['backup', 'copy', '--data', 'v1'],
    name: 'Usage',
    code: 2,
    names: ['--data']
  },
  {
    about: 'backup: objects would be stopped for too long',
    args: ['backup', 'copy', '--data', 'data', '--at-most', '5m'],
    name: 'Usage',
    code: 2,
    names: ['--at-most 300s']
  },
  {
    about: 'restore: what is no backup',
    args: ['restore', 'used', '--data', 'fresh'],
    name: 'Usage',
    code: 2,
    names: ['used/backup.json', 'upstart backup']
  },
  {
    about: 'one data directory twice',
    ...daemon('--data', 'data', '--root', 'root.json'),
    name: 'Locked',
    code: 1,
    names: ['/data ', 'process ']
  },
  {
    about: 'a port in use',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--listen', '@port'),
    name: 'AddressInUse',
    code: 1,
    names: ['@port']
  },
  {
    about: 'a port that is none',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--listen', '/ip4/127.0.0.1/tcp/70000'),
    name: 'Usage',
    code: 2,
    names: ['--listen', '65535']
  },
  // Typos of operators, and commands at the wrong moment.
  {
    about: 'an empty file as the root',
    args: ['status', '--root', 'nothing', '--peer', '@peer'],
    name: 'Malformed',
    code: 1,
    names: ['nothing: ', 'empty']
  },
  {
    about: 'a root in UTF-16',
    args: ['status', '--root', 'wide.json', '--peer', '@peer'],
    name: 'Malformed',
    code: 1,
    names: ['wide.json', 'UTF-8']
  },
  {
    about: 'a tilde that no shell replaced',
    args: ['status', '--root', '~/root.json', '--peer', '@peer'],
    name: 'Usage',
    code: 2,
    names: ['~/root.json', 'write /']
  },
  {
    about: 'an upgrade that lacks a signature',
    args: ['inject', 'one.upgrade', '--root', 'pair.json', '--peer', '@peer'],
    name: 'UnderThreshold',
    code: 1,
    names: ['one.upgrade', '1 of the 2', 'upstart sign']
  },
  {
    about: 'an upgrade that has expired',
    args: online('inject', 'late.upgrade'),
    name: 'Expired',
    code: 1,
    names: ['late.upgrade', '--expires']
  },
  {
    about: 'a private key instead of an upgrade file',
    args: online('inject', 'me'),
    name: 'Malformed',
    code: 1,
    names: ['me: ', 'private key']
  },
  {
    about: 'half of an upgrade file',
    args: online('inject', 'cut.upgrade'),
    name: 'Malformed',
    code: 1,
    names: ['cut.upgrade']
  },
  {
    about: 'a signature by a key without the role',
    args: ['sign', 'one.upgrade', '--key', 'third', '--root', 'pair.json'],
    name: 'UnknownKey',
    code: 1,
    names: ['"targets"', 'root 1']
  },
  {
    about: 'a signature for another fleet',
    args: ['sign', 'one.upgrade', '--key', 'me', '--root', 'root.json'],
    name: 'WrongFleet',
    code: 1,
    names: ['root.json']
  },
  {
    about: 'a public key to sign with',
    args: online('pause', '--sign', 'me.pub'),
    name: 'Malformed',
    code: 1,
    names: ['me.pub', 'public key', 'me']
  },
  {
    about: 'a private key that others can read, with --strict-keys',
    args: online('pause', '--sign', 'loose', '--strict-keys'),
    name: 'Usage',
    code: 2,
    names: ['loose: ', 'chmod 600 loose']
  },
  {
    about: 'a statement by a key without the role',
    args: online('pause', '--sign', 'third'),
    name: 'UnknownKey',
    code: 1,
    names: ['"operator"', 'root 1']
  },
  {
    about: 'a statement without a signature',
    args: online('abort', '1'),
    name: 'Unsigned',
    code: 1,
    names: ['--sign KEYFILE']
  },
  {
    about: 'a version that is none',
    args: online('abort', '9', ...sign),
    name: 'Usage',
    code: 2,
    names: ['9']
  },
  {
    about: 'a hold of a peer that nobody knows',
    args: online('hold', 'XXXXXXX', ...sign),
    name: 'Usage',
    code: 2,
    names: ['XXXXXXX']
  },
  {
    about: 'a hold of a label that nobody has',
    args: online('hold', 'regoin=eu', ...sign),
    name: 'Usage',
    code: 2,
    names: ['regoin=eu']
  },
  {
    about: 'nothing to resume',
    args: online('resume', ...sign),
    name: 'Usage',
    code: 2,
    names: ['upstart status']
  },
  {
    about: '30 February',
    args: online('pause', '--expires', '2030-02-30', ...sign),
    name: 'Usage',
    code: 2,
    names: ['--expires 2030-02-30', '2030-01-31']
  },
  {
    about: 'a group without a roster',
    args: online('exclude', '@id', '--group', 'nope', ...sign),
    name: 'Usage',
    code: 2,
    names: ['nope', '--group']
  },
  {
    about: 'a group without members',
    args: online('roster', '--group', 'nope', ...sign),
    name: 'Usage',
    code: 2,
    names: ['nope', '--group']
  },
  {
    about: 'a ticket to revoke in an open fleet',
    args: online('revoke', '@id', ...sign),
    name: 'Usage',
    code: 2,
    names: ['upstart leave']
  },
  {
    about: 'a ticket for an open fleet',
    args: ['admit', '@id', '--root', 'root.json', ...sign],
    name: 'Usage',
    code: 2,
    names: ['root.json'],
    needsNothing: true
  },
  {
    about: 'the next root by a key that may not make one',
    args: [
      'root',
      'rotate',
      '--operator',
      'third.pub',
      '--sign',
      'third',
      ...online().slice(0, 4),
      '--out',
      'next.json'
    ],
    name: 'WrongSignature',
    code: 1,
    names: ['"root"']
  },
  {
    about: 'a version to fetch that is none',
    args: online('fetch', '7'),
    name: 'Usage',
    code: 2,
    names: ['7']
  },
  {
    about: 'a lock without a reason',
    args: online('lock', '--data', 'data'),
    name: 'Usage',
    code: 2,
    names: ['--reason', 'upstart lock --help']
  },
  {
    about: 'a listening address as browsers have it',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--listen', '127.0.0.1:4502'),
    name: 'Usage',
    code: 2,
    names: ['--listen: 127.0.0.1:4502', '/ip4/127.0.0.1/tcp/4502']
  },
  {
    about: 'a shortened flag of upstart-peer',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--grp', 'shop'),
    name: 'Usage',
    code: 2,
    names: ['--grp', '--group?']
  },
  {
    about: 'a flag of other programs',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--port', '4502'),
    name: 'Usage',
    code: 2,
    names: ['--port', '--listen /ip4/0.0.0.0/tcp/PORT']
  },
  {
    about: 'a bootstrap address without the peer',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--bootstrap', '/ip4/127.0.0.1/tcp/4501'),
    name: 'Usage',
    code: 2,
    names: ['--bootstrap: /ip4/127.0.0.1/tcp/4501', '/p2p/PEER']
  },
  {
    about: 'a misspelt setting in a file',
    ...daemon('--data', 'fresh', '--root', 'root.json', '--config', 'listn.yaml'),
    name: 'Usage',
    code: 2,
    names: ['listn.yaml:1:1', 'listn', 'listen?']
  }
]
