/** Tests that users are shown one spelling for each thing, and what the options for hosts and services mean. */

import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { selectService } from '../../../node/cli/applications/secrets/secrets-input.ts'
import { commandsOf } from '../../../node/cli/command.ts'
import { programOf, respell } from '../../../node/cli/command-line.ts'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import { readConfiguration, usage } from '../../../node/peer/config/configuration-loader.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { findParseError } from './command-parser.ts'
import { ContextFleet } from './context-fleet.ts'
import { FakeFleet, MEMBERS } from './fake-fleet.ts'
import { inProcess } from './in-process.ts'
import { runUpstart } from './run-upstart.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const FORMER =
  /(--|-l )(node|class)(?![\w-])|\bcall\b.*(--|-l )to(?![\w-])|UPSTART_PEER_CLASS|(?<!\.)upstart[ `]release\b|\bhold`?, `?release\b|host add( [A-Z]+| \$\{\w+\})? --set/
const program = programOf()
const respelled = (line: string): string => respell(program, line.split(' ')).join(' ')

describe('the spellings that users are shown (SPEC C82)', () => {
  it('C82: no help screen and no completion has a former spelling', async () => {
    for (const [name, command] of commandsOf(program)) assert.doesNotMatch(command.helpInformation(), FORMER, name)
    // Only `undo` has an option of this name. For `call`, it is a former spelling.
    const withTo = [...commandsOf(program)].filter(([, one]) => one.options.some(({ long }) => long === '--to'))
    assert.deepEqual(
      withTo.map(([name]) => name),
      ['undo']
    )
    assert.doesNotMatch(usage(), FORMER)
    for (const line of ['help --all', 'completion bash', 'completion zsh', 'completion fish']) {
      const { out } = await runUpstart(line.split(' '))
      assert.match(out, /\bunhold\b/)
      assert.doesNotMatch(out, FORMER)
      assert.doesNotMatch(out, /'release'|-a release |\|release|^ {2}release /m)
    }
  })

  it('C82: no message, dashboard, alert rule, example or page of the manual has one', () => {
    const files = globSync(
      ['{node,src,sim}/**/*.{ts,tsx}', '{scripts/deploy,examples,docs}/**/*.{md,yaml,json,sh,service}', 'README.md'],
      { cwd: ROOT, exclude: ['docs/internals/**', 'docs/tasks/upgrading.md', '**/node_modules'] }
    )
    const found = files.flatMap((path) => {
      const lines = readFileSync(join(ROOT, path), 'utf8').split('\n')
      return lines.filter((line) => FORMER.test(line)).map(() => path)
    })
    assert.deepEqual(found, [])
  })
})

describe('the spellings that users may write (SPEC C82)', () => {
  it('C82: an option in place of an argument is the same command', () => {
    for (const [written, declared] of Object.entries({
      'restart --force --host a --service Cart': 'restart Cart --force --host a',
      'call get release --service Cart --at 1 --host=a': 'call Cart get release --at 1 --host=a',
      'host replace new --host old': 'host replace old new',
      'host reboot --host a --host=b': 'host reboot a b',
      'run --host a --service Cart -- ls --service x': 'run Cart --host a -- ls --service x',
      'pause --note --service -o --host': 'pause --note --service -o --host'
    })) {
      assert.equal(respelled(written), declared)
      assert.equal(findParseError(declared.split(' '), 'host'), undefined, declared)
    }
    for (const name of ['undo', 'remove', 'logs', 'tasks', 'adopt', 'discard', 'rescue'])
      assert.equal(respelled(`${name} --service Cart`), `${name} Cart`)
    for (const name of ['explain', 'findings', 'hold', 'unhold', 'exclude', 'leave', 'revoke', 'fleet stop'])
      assert.equal(respelled(`${name} --host a`), `${name} a`)
  })

  it('C82: a missing or a second name is refused', () => {
    for (const line of [
      'host reboot --host',
      'host reboot --host=',
      'leave --host --force',
      'call --service A --service B'
    ])
      assert.throws(() => respelled(line), { code: 'Usage' }, line)
  })

  it('C82: upstart-peer reads both spellings of its services', async () => {
    const read = async (flags: string[], variables = {}) => {
      const invocation = await readConfiguration(['--data=d', '--root=r', ...flags], variables)
      return 'configuration' in invocation && invocation.configuration.classes
    }
    assert.deepEqual(await read(['--service=A', '--class=B']), ['A', 'B'])
    assert.deepEqual(await read(['--class=B'], { UPSTART_PEER_SERVICE: 'A' }), ['B'])
    assert.deepEqual(await read([], { UPSTART_PEER_CLASS: 'A,B', UPSTART_PEER_SERVICE_HOST: 'h' }), ['A', 'B'])
    assert.deepEqual(await read([], { UPSTART_PEER_SERVICE: 'A' }), ['A'])
  })
})

describe('--service and --host in the directory of a fleet (SPEC C82)', function () {
  this.timeout(60_000)
  let context: ContextFleet

  beforeEach(async () => {
    context = await ContextFleet.create()
  })
  afterEach(() => context.close())

  function write(directory: string, name: string, text: string): void {
    mkdirSync(context.path(directory))
    writeFileSync(context.path(join(directory, name)), text)
  }

  it('C82: init takes a path for the code of a service, and a valid name for its name', async () => {
    write('Blog', 'server.js', '')
    write('notes', 'server.js', '')
    mkdirSync(context.path('Cart'))
    const existing = '--command ./server.js --port 8123 --writes nothing --one'
    for (const [line, name, copiesCode] of [
      ['Cart --service Cart', 'Cart', false],
      ['a --service Cart', 'Cart', false],
      ['b --service Blog', 'Blog', false],
      ['c --replicated --service Blog', 'Blog', false],
      [`d --service ./Blog ${existing}`, 'Blog', true],
      [`e --service notes --service News ${existing}`, 'News', true],
      [`f --code Blog --service Blog ${existing}`, 'Blog', true],
      ['--app --one --service Blog', 'Blog', false]
    ] as const) {
      const { classes, files } = await context.upstart(`init ${line} --context none`)
      assert.deepEqual([classes, files.includes('service')], [[name], copiesCode], line)
    }
    assert.match((await context.upstart(`init g --service ./blgo ${existing}`, 2)).error.message, /no such directory/)
  })

  it('C82: secrets takes a path before a name', async () => {
    for (const [directory, name] of Object.entries({ Shop: 'Mail', web: 'Shop' }))
      write(directory, 'upstart-service.yaml', `name: ${name}\ncommand: ./server\nhosts: one\ndata: []\n`)
    const before = process.cwd()
    process.chdir(context.directory)
    try {
      for (const [given, name] of Object.entries({ Shop: 'Mail', Mail: 'Mail', web: 'Shop' }))
        assert.equal((await selectService(given)).settings.name, name)
      await assert.rejects(selectService('Other'), { message: /no service file for Other/ })
    } finally {
      process.chdir(before)
    }
  })

  it('C82: commands that ask any peer ask only the named host, and a pause can name a host or a service', async () => {
    const fleet = new FakeFleet()
    fleet.trust = openTrust(readFileSync(context.path('.upstart/root.json')))
    const hosts = ['a', 'b'].map((name, at) => ({
      name,
      group: 'g',
      address: `/ip4/127.0.0.1/tcp/1/p2p/${MEMBERS[at]}`
    }))
    await (await FleetContext.read(context.path('upstart-fleet.yaml'))).saveHosts(...hosts)
    const run = async (line: string) => {
      const asked: (readonly string[])[] = []
      const { out } = await inProcess(context.directory, [...line.split(' '), '--json'], 'upstart', (_, peers) => {
        asked.push(peers)
        return fleet.connect()
      })
      return { ...JSON.parse(out), asked }
    }
    for (const name of ['status', 'history', 'doctor'])
      assert.deepEqual((await run(`${name} --host b`)).asked[0], [hosts[1]!.address], name)
    for (const line of ['status --host c', 'doctor --host b --data d', `status --host b --peer ${hosts[0]!.address}`])
      assert.equal((await run(line)).error.name, 'Usage', line)
    const peer = MEMBERS[1]!
    assert.deepEqual((await run(`pause --host ${peer} --service IntSet`)).statement.of, { peer, class: 'IntSet' })
    const hold = Object.assign(fleet.status.pauses[0]!, { of: { peer } })
    assert.equal((await run(`unhold ${peer}`)).statement.lifts, hold.hash)
    const ofService = { ...hold, hash: 'e'.repeat(64), of: { class: 'IntSet' } }
    fleet.status.pauses = [hold, ofService]
    assert.equal((await run(`resume --host ${peer}`)).statement.lifts, hold.hash)
    assert.equal((await run('resume --service IntSet')).statement.lifts, ofService.hash)
    assert.equal((await run('resume --service Other')).error.name, 'Usage')
  })
})
