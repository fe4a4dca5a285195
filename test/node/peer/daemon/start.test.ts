import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { join, resolve } from 'node:path'
import type { Duplex } from 'node:stream'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { pino } from 'pino'
import { configurationSchema } from '../../../../node/peer/config/settings.ts'
import { startPeer } from '../../../../node/platform/daemon.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { InlineHost } from '../../../harness/inline-host.ts'

const UPSTART = resolve(import.meta.dirname, '../../../../node/bin/upstart.js')
const HOSTED = resolve(import.meta.dirname, '../../../../node/bin/hosted.js')
const COUNTING = pathToFileURL(resolve(import.meta.dirname, '../../../fixtures/loaded.ts'))

describe('the modules that are loaded at startup', () => {
  const fleet = LiveFleet.ofSuite()

  /** Returns an environment that counts loaded modules and inherits no loader settings from the test process. */
  const counting = (name: string) => ({
    LOADED: join(fleet.directory, name),
    NODE_OPTIONS: `--import=${COUNTING}`
  })
  /** An unbundled library would load dozens of modules and slow the start accordingly. */
  async function assertFew(name: string, most: number): Promise<string[]> {
    const loaded = JSON.parse(await readFile(join(fleet.directory, name), 'utf8')) as string[]
    // The lock on the data directory needs koffi, which is a native addon and cannot be bundled.
    const alone = loaded.filter((url) => /\/node_modules\/(?!\.libraries\/|koffi\/|@koromix\/)/.test(url))
    assert.deepEqual(alone, [])
    assert.ok(loaded.length <= most, `${loaded.length} modules`)
    return loaded
  }

  it('the daemon and a command that queries it load their libraries from a few files', async () => {
    const daemon = await fleet.spawn('p0', 'g0', [], { environment: counting('daemon') })
    const root = join(fleet.directory, 'root.json')
    const env = { ...process.env, ...counting('status') }
    const args = [UPSTART, 'status', '--root', root, '--peer', daemon.addresses[0]!]
    await promisify(execFile)(process.execPath, args, { env })
    const exit = once(daemon.process, 'exit')
    daemon.process.kill('SIGTERM')
    await exit
    const loaded = await assertFew('daemon', 100)
    assert.ok(!loaded.some((url) => url.endsWith('/daemon/daemon.ts')), 'the prebuilt daemon was not used')
    await assertFew('status', 255)
  })

  it('the command line starts for a user without a home directory', async () => {
    const homeless = `import os from 'node:os'
      import { syncBuiltinESMExports } from 'node:module'
      os.homedir = () => { throw new Error('no home') }
      syncBuiltinESMExports()`
    const env = { ...process.env, XDG_CACHE_HOME: '' }
    const flags = ['--import', `data:text/javascript,${encodeURIComponent(homeless)}`]
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, UPSTART, '--version'], { env })
    assert.match(stdout, /^\d/)
  })

  it('a hosted process (each upgrade starts three) loads no schemas or schedules', async () => {
    const args = ['1000000', '1000000', join(fleet.directory, 'compiled'), fleet.directory]
    const child = spawn(process.execPath, [HOSTED, ...args], {
      env: { ...process.env, ...counting('hosted') },
      stdio: ['ignore', 'inherit', 'inherit', 'pipe']
    })
    const exit = once(child, 'exit')
    // The process reads its pipe once everything is loaded, and exits when the pipe closes.
    ;(child.stdio[3] as Duplex).end()
    await exit
    const loaded = await assertFew('hosted', 65)
    assert.deepEqual(
      loaded.filter((url) => url.includes('zod')),
      []
    )
  })

  it('the code that runs an application does not load the WebSocket client of Node.js', async () => {
    const listClients = async (module: string): Promise<string> => {
      const code = `await import('${module}'); console.log(process.moduleLoadList.filter((one) => /undici/.test(one)).join())`
      return (await promisify(execFile)(process.execPath, ['--input-type=module', '-e', code])).stdout.trim()
    }
    assert.notEqual(await listClients('node:http'), '')
    assert.equal(
      await listClients(import.meta.resolve('../../../../node/platform/applications/sandbox/peer-runtime.ts')),
      ''
    )
  })
})

describe('a start that is refused', function () {
  this.timeout(30_000)
  const fleet = LiveFleet.ofSuite()

  it('leaves nothing of the peer behind in the embedding program', async () => {
    setFlagsFromString('--expose-gc')
    const collect = runInNewContext('gc') as () => void
    const taken = createServer().listen(0, '127.0.0.1')
    await once(taken, 'listening')
    const http = `127.0.0.1:${(taken.address() as AddressInfo).port}`
    const rootBytes = await readFile(join(fleet.directory, 'root.json'))
    const options = configurationSchema.parse({ http, data: join(fleet.directory, 'refused'), root: 'given as bytes' })
    const refused = async (): Promise<WeakRef<object>> => {
      const log = pino({ level: 'silent' })
      const starting = startPeer({ ...options, rootBytes, log, host: new InlineHost() })
      await assert.rejects(starting, { name: 'AddressInUse' })
      return new WeakRef(log)
    }
    const log = await refused()
    await until('its log is collected', () => {
      collect()
      return log.deref() === undefined
    })
    taken.close()
  })
})
