/** Tests that users are shown one spelling for each thing, and that the spellings of earlier releases keep their meaning. */

import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { selectService } from '../../../node/cli/applications/secrets/secrets-input.ts'
import { separateNames, type WrittenOptions } from '../../../node/cli/authoring/init-names.ts'
import { commandsOf } from '../../../node/cli/command.ts'
import { programOf, respell } from '../../../node/cli/command-line.ts'
import { processTerminal } from '../../../node/cli/command-output.ts'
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
      return lines.filter((line) => FORMER.test(line) && !line.startsWith('  formerFlags: ')).map(() => path)
    })
    // `init` declares `--class`, and advises it if a directory has the name of the service.
    assert.deepEqual(found.sort(), ['node/cli/authoring/authoring-commands.ts', 'node/cli/authoring/init-names.ts'])
  })
})

describe('the spellings that users may write (SPEC C82)', () => {
  it('C82: a former spelling, or an option in place of an argument, is the same command', () => {
    for (const [written, declared] of Object.entries({
      'pause 2 --node a --class=Cart': 'pause 2 --host a --service=Cart',
      'retry 2 --node a': 'retry 2 --host a',
      'migrate-again 2 --node=a': 'migrate-again 2 --host=a',
      'restart --force --node a --service Cart': 'restart Cart --force --host a',
      'call get release --service Cart --at 1 --to a': 'call Cart get release --at 1 --host a',
      'deploy release --class Cart': 'deploy release --service Cart',
      'admit a --class Cart --service Mail': 'admit a --service Cart --service Mail',
      '--context release release a': '--context release unhold a',
      'host replace new --host old': 'host replace old new',
      'host reboot --host a --host=b': 'host reboot a b',
      'run --host a --service Cart -- ls --service x': 'run Cart --host a -- ls --service x',
      'pause --note --node -o --class': 'pause --note --node -o --class'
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

  it('C82: init takes a directory for the code of a service, and any other word for its name', async () => {
    write('Blog', 'server.js', '')
    mkdirSync(context.path('Cart'))
    const existing = '--command ./server.js --port 8123 --writes nothing --one'
    for (const [line, name, copiesCode] of [
      ['Cart --service Cart', 'Cart', false],
      ['a --service Cart', 'Cart', false],
      ['b --class Blog', 'Blog', false],
      ['c --replicated --service Blog', 'Blog', false],
      [`d --service Blog ${existing}`, 'Blog', true],
      [`e --service Blog --class News ${existing}`, 'News', true],
      [`f --code Blog --service Blog ${existing}`, 'Blog', true],
      ['--app --one --service Blog', 'Blog', false]
    ] as const) {
      const { classes, files } = await context.upstart(`init ${line} --context none`)
      assert.deepEqual([classes, files.includes('service')], [[name], copiesCode], line)
    }
    const { error } = await inProcess(context.directory, ['init', 'g', '--service', 'Blog'], 'upstart')
    assert.match(error, /Blog is a directory.*--class Blog/)
    assert.match((await context.upstart(`init g --service blgo ${existing}`, 2)).error.message, /no such directory/)
  })

  it('C82: the advice for a next version names a service whatever directories exist, and former lines keep their path', () => {
    write('Blog', 'server.js', '')
    const rows: [WrittenOptions, string[] | undefined, string | undefined][] = [
      [{ service: ['Blog'], running: true }, ['Blog'], undefined],
      [{ service: ['Mail'], class: ['Blog'], running: true }, ['Blog', 'Mail'], undefined],
      [{ service: ['Blog'], running: true, port: 1 }, undefined, 'Blog'],
      [{ service: ['Missing'], class: ['News'] }, ['News'], 'Missing'],
      [{ service: ['.'], running: true }, undefined, '.']
    ]
    const before = process.cwd()
    process.chdir(context.directory)
    try {
      for (const [written, ...expected] of rows) {
        const options = separateNames(written, { ...processTerminal, error: () => undefined })
        assert.deepEqual([options.class, options.code], expected, JSON.stringify(written))
      }
    } finally {
      process.chdir(before)
    }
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

  it('C82: commands that ask any peer ask only the named host, and former spellings sign the same', async () => {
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
    for (const line of [`pause --node ${peer} --class IntSet`, `pause --host ${peer} --service IntSet`])
      assert.deepEqual((await run(line)).statement.of, { peer, class: 'IntSet' })
    const hold = Object.assign(fleet.status.pauses[0]!, { of: { peer } })
    for (const name of ['release', 'unhold']) assert.equal((await run(`${name} ${peer}`)).statement.lifts, hold.hash)
    const ofService = { ...hold, hash: 'e'.repeat(64), of: { class: 'IntSet' } }
    fleet.status.pauses = [hold, ofService]
    assert.equal((await run(`resume --host ${peer}`)).statement.lifts, hold.hash)
    assert.equal((await run('resume --service IntSet')).statement.lifts, ofService.hash)
    assert.equal((await run('resume --service Other')).error.name, 'Usage')
  })
})
