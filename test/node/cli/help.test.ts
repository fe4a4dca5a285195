/** Tests `upstart help` and docs/reference/commands.md: the examples are valid, and the JSON output has the documented fields. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
// esbuild must be loaded outside the temporary directory, for the reason that `in-process.ts` gives.
import 'esbuild'
import { commandsOf } from '../../../node/cli/command.ts'
import { programOf, run } from '../../../node/cli/command-line.ts'
import { CHAPTERS } from '../../../node/cli/command-list.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { ADDRESS, FakeFleet, MEMBERS } from './fake-fleet.ts'

const ENTRIES = Object.fromEntries(Object.values(CHAPTERS).flatMap((some) => some.map((one) => [one.name, one])))

/** The commands that this file does not run, because they start other programs or need the data of a peer. They have their own tests. */
const ELSEWHERE = [
  'doctor',
  'sim',
  'rehearse',
  'finish',
  'restart',
  'maintain',
  'accept',
  'remove',
  'findings',
  'discard',
  'lock',
  'unlock',
  'return',
  'ready',
  'adopt',
  'logs',
  'run',
  'tasks',
  'dev',
  'backup',
  'restore',
  'rescue',
  'recover',
  'undo',
  'deploy',
  'secrets',
  'renew',
  'migrate-again',
  'stop-migration',
  ...Object.keys(ENTRIES).filter((name) => /^(fleet|host) /.test(name))
]
const RUNS: Readonly<Record<string, string>> = {
  keygen: 'me',
  'root new': '--open --root me.pub --sign me -o root.json',
  'root show': '',
  'root verify': 'root.json',
  'root rotate': '--sign me --lapse-all',
  init: 'shop',
  pack: 'shop/v1 --sign me -o v1.upgrade',
  check: 'shop/v1',
  sign: 'v1.upgrade --key me',
  inject: 'v1.upgrade',
  fetch: '-o again.upgrade',
  status: '',
  explain: '',
  wait: '1',
  history: '',
  call: 'IntSet size --at 1',
  roster: '--group g --sign me',
  pause: '--sign me',
  resume: '--sign me',
  hold: `${MEMBERS[1]} --sign me`,
  unhold: `${MEMBERS[1]} --sign me`,
  approve: '1 --sign me',
  hasten: '1 --sign me',
  abort: '1 --sign me',
  retry: '1 --sign me --discard-future',
  retire: '1 --sign me --force',
  forget: '1 --sign me --force',
  exclude: `${MEMBERS[0]} --group g --sign me`,
  leave: '--sign me',
  admit: `${MEMBERS[1]} --root private.json --sign me`,
  revoke: `${MEMBERS[1]} --root private.json --sign me`,
  completion: 'bash'
}

describe('the help of upstart', function () {
  this.timeout(60_000)
  const commands = commandsOf(programOf())
  let directory: string
  let fleet: FakeFleet

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-manual-'))
    fleet = new FakeFleet()
  })
  after(() => rm(directory, { recursive: true }))

  const answer = async (line: string): Promise<Record<string, unknown>> => {
    let out = ''
    const say = (text: string) => {
      out += text
    }
    const before = process.cwd()
    process.chdir(directory)
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: ADDRESS })
    try {
      const args = [...line.split(' ').filter((word) => word !== ''), '--json']
      const warnings: string[] = []
      const terminal = { out: say, error: (text: string) => void warnings.push(text) }
      const code = await run(args, { connect: fleet.connect, release: '0', terminal })
      assert.equal(code, 0, `${line}: ${out}${warnings.join('')}`)
    } finally {
      process.chdir(before)
      for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    }
    return JSON.parse(out)
  }

  const printed = async (...args: string[]): Promise<{ code: number; text: string }> => {
    let text = ''
    const say = (part: string) => {
      text += part
    }
    const code = await run(args, { connect: fleet.connect, release: '0', terminal: { out: say, error: say } })
    return { code, text }
  }
  const help = async (...words: string[]): Promise<string> => (await printed('help', ...words)).text
  const lists = (text: string, name: string): boolean => new RegExp(`^  ${name}[ |]`, 'm').test(text)

  it('the first screen fits in 30 lines of 80 columns, and lists the commands of the guides', async () => {
    const { code, text } = await printed('help')
    assert.equal(code, 0)
    const lines = text.trimEnd().split('\n')
    assert(lines.length <= 30 && lines.every((line) => line.length <= 80), text)
    for (const name of ['fleet new', 'host add', 'init', 'deploy', 'wait', 'status', 'undo', 'call', 'host patch'])
      assert(lists(text, name), name)
    assert(!lists(text, 'pack'))
    assert.match(text, /upstart help --all/)
    assert.deepEqual(await printed('--help'), { code: 0, text })
    assert.deepEqual(await printed(), { code: 2, text })
  })

  it('the first screen leads with launching, injecting and simulating', async () => {
    const listed = (await help()).match(/(?<=^ {2})\S+/gm)!
    assert.deepEqual(listed.slice(0, 3), ['upstart-peer', 'inject', 'sim'])
  })

  it('the first screen lists "ready", which "install --wait" of every release looks for', async () => {
    assert.match((await printed('--help')).text, /^ *ready /m)
  })

  it('help --all lists every command and the global options', async () => {
    const { code, text } = await printed('help', '--all')
    assert.equal(code, 0)
    for (const name of commands.keys()) assert(lists(text, name), name)
    for (const { flags } of programOf().options) assert(text.includes(flags), flags)
    const sectionOf = (name: string) => text.split('\n\n').find((section) => lists(section, name))!
    assert(lists(sectionOf('deploy'), 'undo'))
    assert(lists(sectionOf('maintain'), 'host patch'))
  })

  it('help shows a subcommand, and a command by its other name', async () => {
    assert.match(await help('host', 'add'), /^Usage: upstart host add /)
    assert.match(await help('rollback'), /^Usage: upstart undo\|rollback /)
    assert.match(await help('host', 'ad'), /unknown command 'ad'/)
  })

  it('marks every command that needs the data directory of a peer', () => {
    const needing = [...commands].filter(([, { options }]) =>
      options.some((one) => one.long === '--data' && one.mandatory)
    )
    for (const name of ['logs', ...needing.map(([name]) => name)]) assert.equal(ENTRIES[name]!.isLocal, true, name)
  })

  it('every option in an example exists', () => {
    const everywhere = programOf().options
    for (const [name, { examples }] of Object.entries(ENTRIES)) {
      assert(Object.keys(examples).length > 0, name)
      // The arguments after `sim` belong to the simulator, whose own tests cover them.
      if (name === 'sim') continue
      for (const line of Object.keys(examples)) {
        assert(line.startsWith(name), line)
        const known = [...commands.get(name)!.options, ...everywhere].flatMap(({ long, short }) => [long, short])
        for (const [, flag] of line.split(' | ')[0]!.matchAll(/ (--?[a-z][\w-]*)/g)) assert(known.includes(flag), line)
      }
    }
  })

  it('the --json output of every command has the documented fields', async () => {
    assert.deepEqual([...Object.keys(RUNS), ...ELSEWHERE].sort(), Object.keys(ENTRIES).sort())
    for (const [name, rest] of Object.entries(RUNS)) {
      if (name === 'admit') await answer('root new --root me.pub --sign me -o private.json')
      const { status } = fleet
      // The later commands need version 1, which `init` writes only for a fleet without versions.
      if (name === 'init') fleet.status = { ...status, log: [] }
      const found = Object.keys(await answer(`${name} ${rest}`))
      if (name === 'init') fleet.status = status
      const root = { 'root new': 'root.json', admit: 'private.json' }[name]
      if (root !== undefined) fleet.trust = openTrust(new Uint8Array(await readFile(join(directory, root))))
      if (name === 'inject') {
        const [hash] = fleet.upgrades.keys()
        fleet.status = { ...fleet.status, head: { version: 1, hash: hash! } }
        fleet.status.log = fleet.status.log.map((one) => ({ ...one, hash: hash! }))
      }
      if (name === 'hold')
        fleet.status.pauses = fleet.status.pauses.map((one) => ({ ...one, of: { peer: MEMBERS[1]! } }))
      const fields = Object.keys(ENTRIES[name]!.answer)
      if (fields.includes('…')) continue
      const needed = fields.filter((field) => !field.endsWith('?'))
      const possible = fields.map((field) => field.replace('?', ''))
      assert.deepEqual(
        {
          missing: needed.filter((one) => !found.includes(one)),
          unknown: found.filter((one) => !possible.includes(one))
        },
        { missing: [], unknown: [] },
        name
      )
    }
  })
})
