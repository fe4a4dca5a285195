/** The pages for operators are true: their commands run one after the other on real peers, and print what is shown. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join, resolve } from 'node:path'
import { readConfiguration } from '../../node/config/configuration-loader.ts'
import type { Configuration } from '../../node/config/settings.ts'
import type { RunningPeer } from '../../node/index.ts'
import { startHere } from '../harness/embedded-peers.ts'
import { until } from '../harness/fleet.ts'
import { removeDirectory } from '../harness/removal.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { type Block, blocksOf, commandsOf, type Ended, isAsShown, shell } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')
/** In this order: the second goes on where the first has ended. */
const PAGES = ['docs/operating.md', 'docs/deploying.md']
/** What they show comes in time: they are asked again until it does. */
const LOOKING = /^upstart (status|explain|call \w+ get)\b/
/** The ports that the page names, which other programs may have here. */
const PORTS = ['4101', '4102', '4103', '4104']

const EXPORTED = ['UPSTART_ROOT', 'UPSTART_PEER', 'UPSTART_TICKET', 'UPSTART_IDENTITY']

/** Brings a fleet of one peer to version 2. */
const SECOND_VERSION = [
  'upstart keygen me',
  'upstart root new --open --root me.pub --sign me',
  'export UPSTART_ROOT=root.json',
  'export UPSTART_PEER=/ip4/127.0.0.1/tcp/4101/p2p/$(upstart-peer --data p1 --root root.json --peer-id)',
  'upstart-peer --data p1 --root root.json --listen /ip4/127.0.0.1/tcp/4101',
  'upstart init shop --class Cart',
  'upstart pack shop/v1 --no-check --sign me -o v1.upgrade',
  'upstart inject v1.upgrade',
  'upstart wait 1 --for 2m',
  'upstart init shop --parent v1.upgrade',
  'upstart pack shop/v2 --parent v1.upgrade --no-check --sign me -o v2.upgrade',
  'upstart inject v2.upgrade',
  'upstart wait 2 --for 2m'
]

describe('commands for operators', function () {
  this.timeout(240_000)
  let whole: string
  /** Where the commands run. */
  let directory: string
  let environment: NodeJS.ProcessEnv
  let free: string[]
  /** In the order in which they were started: %1, %2, %3. */
  const peers: RunningPeer[] = []

  before(async () => {
    whole = directory = await mkdtemp(join(tmpdir(), 'upstart-operating-'))
    const servers = PORTS.map(() => createServer().listen(0, '127.0.0.1'))
    await Promise.all(servers.map((server) => once(server, 'listening')))
    free = servers.map((server) => `${(server.address() as { port: number }).port}`)
    for (const server of servers) server.close()
    const path = [join(ROOT, 'node_modules/.bin'), dirname(process.execPath), process.env['PATH']].join(delimiter)
    environment = { NODE_COMPILE_CACHE: join(directory, '.compiled'), ...process.env, PATH: path }
  })
  after(async () => {
    for (const name of EXPORTED) delete process.env[name]
    await Promise.all(peers.map((peer) => peer.close()))
    removeDirectory(whole)
  })

  const wordsOf = (command: string): string[] =>
    [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) =>
      (quoted ?? word).replace(/^\$(\w+)$/, (_, name: string) => environment[name] ?? '')
    )

  /** In this process, with its objects: that these are processes of their own does not matter here. */
  async function startPeer(command: string): Promise<Ended> {
    const args = wordsOf(command.replace(/ > .*$/, '')).slice(1)
    const paths = args.map((word, at) =>
      ['--data', '--root', '--ticket'].includes(args[at - 1]!) ? join(directory, word) : word
    )
    const { configuration } = (await readConfiguration([...paths, '--sandbox', 'none'])) as {
      configuration: Configuration
    }
    peers.push(await startHere({ ...configuration }, await readFile(configuration.root)))
    return { code: 0, text: '' }
  }

  async function run(command: string): Promise<Ended> {
    const [, name, value] = /^export (\w+)=(.*)$/.exec(command) ?? []
    if (name !== undefined) {
      const { code, text } = await shell(`echo "${value}"`, directory, environment)
      environment[name] = text.trim()
      if (name.startsWith('UPSTART_')) process.env[name] = text.trim()
      return { code, text: '' }
    }
    if (command.startsWith('upstart-peer ')) return await startPeer(command)
    const killed = /^kill %(\d)$/.exec(command)?.[1]
    if (killed !== undefined) {
      await peers[Number(killed) - 1]!.close()
      return { code: 0, text: '' }
    }
    if (!command.startsWith('upstart ')) return await shell(command, directory, environment)
    const { code, out, error } = await inProcess(directory, wordsOf(command).slice(1), 'upstart')
    return { code, text: out + error }
  }

  const withFreePorts = (command: string): string =>
    command.replaceAll(new RegExp(PORTS.join('|'), 'g'), (port) => free[PORTS.indexOf(port)]!)

  async function follow(page: string, block: Block): Promise<void> {
    for (const { command, output } of commandsOf(block)) {
      let ended: Ended | undefined
      const isShown = async (): Promise<boolean> => {
        ended = await run(withFreePorts(command))
        return ended.code === 0 && isAsShown(output, ended.text)
      }
      const difference = () =>
        `${page}:${block.line}: $ ${command}\nshown:\n${output}\nprinted, exit code ${ended?.code}:\n${ended?.text}`
      if (LOOKING.test(command)) await until('what is shown', isShown, 60_000, difference)
      else assert(await isShown(), difference())
    }
  }

  it('print what the pages show', async () => {
    for (const page of PAGES)
      for (const block of blocksOf(await readFile(join(ROOT, page), 'utf8'))) {
        assert.equal(block.language, 'sh', `${page}:${block.line}: no test runs it`)
        await follow(page, block)
      }
    assert.equal(peers.length, 4)
  })

  it('the commands for an incident pause a fleet and roll it back', async () => {
    for (const name of EXPORTED) delete process.env[name]
    await Promise.all(peers.splice(0).map((peer) => peer.close()))
    directory = join(directory, 'incident')
    await mkdir(directory)
    for (const command of SECOND_VERSION) {
      const { code, text } = await run(withFreePorts(command))
      assert.equal(code, 0, `${command}\n${text}`)
    }
    const page = await readFile(join(ROOT, 'docs/operating.md'), 'utf8')
    const [pause, , undo] = [...page.matchAll(/^\| .+ \| `(upstart (?:pause|abort|undo)\b[^`]*?) --sign .*` \| /gm)]
    const codeOf = async (command: string) => (await run(command)).code
    for (const order of [pause, undo]) assert.equal(await codeOf(`${order![1]} --sign me`), 0)
    assert.equal(await codeOf('upstart wait 3 --for 1m'), 5, 'the rollback waits for the end of the pause')
    assert.equal(await codeOf('upstart resume --sign me'), 0)
    assert.equal(await codeOf('upstart wait 3 --for 2m'), 0)
  })
})
