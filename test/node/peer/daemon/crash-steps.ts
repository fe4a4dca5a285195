/** Kills each process of a peer at each step of an upgrade (SPEC L3, L20). All cases use one peer, with one upgrade per case. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { startTimeOf } from '../../../../node/base/os/processes.ts'
import type { Client } from '../../../../node/index.ts'
import type { PhaseName } from '../../../../src/overlay/protocol/version-vector.ts'
import { hostedProcesses } from '../../../harness/faults.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'

const FIXTURE = fileURLToPath(new URL('../../../fixtures/fleet/gated/', import.meta.url))
const INDEX = fileURLToPath(new URL('../../../../src/index.ts', import.meta.url))
const SET = 'GatedSet'

/** `old` and `new` are the object's processes for the previous and the next version. */
type Victim = 'daemon' | 'old' | 'new' | 'transform' | 'all'

export interface Case {
  phase: PhaseName
  /** The gate in the next version that blocks the step. It is omitted if a pause blocks the step. */
  gate?: 'import-transform' | 'import-object' | 'transform' | 'busy-transform' | 'start' | 'health' | 'hold' | 'return'
  /**
   * The processes to kill. Each is killed once the step has been reached again after the previous kill. The daemon comes first,
   * because restarting it would erase the effects of earlier kills on its memory.
   */
  victims: Victim[]
  /** Whether the upgrade has no transform function, so that the new object starts with a copy of the state. */
  isPlain?: boolean
}

export function killInSteps(cases: readonly Case[]): void {
  describe('kill -9 at each step of an upgrade (real processes)', function () {
    this.timeout(180_000)
    // Each case starts from the state that the previous case left.
    this.bail(true)
    const fleet = LiveFleet.ofSuite()
    let client: Client
    let daemon: Daemon
    let version = 0
    const gates = () => join(fleet.directory, 'p0', 'host', 'gates')

    const call = (method: string, ...args: number[]) =>
      client.call({ class: SET, version, method, args, to: { peer: daemon.peer }, timeoutMs: 20_000 })
    const object = async () => (await client.status()).objects[SET]
    const serves = (wanted: number) =>
      until(
        `version ${wanted} serves`,
        async () => allAt(await client.status(), SET, wanted, 1),
        60_000,
        async () => [await object(), daemon.stderr.slice(-20)]
      )

    async function restart(): Promise<void> {
      daemon = await fleet.spawn('p0', 'g0', [])
      client = await fleet.client(daemon.addresses)
    }

    /** Packs an upgrade to the next version. The class stays the same, except for the names of its gates. */
    async function packed(isPlain = false) {
      const to = version + 1
      const source = join(fleet.directory, `v${to}`)
      const write = (name: string, lines: string[]) => writeFile(join(source, name), lines.join('\n'))
      const gated = (module: string) => [
        `import { pass } from '${join(FIXTURE, 'gate.ts')}'`,
        `await pass('import-${module}-${to}')`,
        `export { default } from '${join(FIXTURE, `${module}.ts`)}'`
      ]
      await mkdir(source)
      await write('object.ts', gated('object'))
      await write('transform.ts', gated('transform'))
      const schedule = 'schedule: { when: immediately(), constraints: [] }'
      const later = to === 1 ? '' : `${isPlain ? '' : "transform: './transform.ts', "}past: 'subtype', `
      await write('upgrade.ts', [
        `import { defineUpgrade, immediately } from '${INDEX}'`,
        `const classes = { ${SET}: { object: './object.ts', ${later}${schedule} } }`,
        `export default defineUpgrade({ version: ${to}, description: 'gated', classes })`
      ])
      return await fleet.pack('', source)
    }

    const shut = (gate: string) => writeFile(join(gates(), gate), '')
    const openAll = async () => {
      for (const name of await readdir(gates())) await rm(join(gates(), name))
    }
    const reached = (gate: string) =>
      until(`${gate} is reached`, () => existsSync(join(gates(), `${gate}.reached`)), 60_000)

    /** Starts the next upgrade and blocks it at the case's step. */
    async function hold({ phase, gate, isPlain }: Case): Promise<void> {
      const to = version + 1
      const file = await packed(isPlain)
      if (gate === undefined) await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
      else if (gate === 'return') {
        await shut(`throw-${to}`)
        await shut(`start-${version}`)
      } else await shut(gate === 'hold' ? gate : `${gate}-${to}`)
      // This call exists only to be waited for, so it does not matter if it is interrupted or undeliverable.
      if (gate === 'hold') call('hold').catch((error: Error) => assert.match(error.name, /OutcomeUnknown|Unavailable/))
      if (gate === 'hold') await reached('hold')
      await client.injectUpgrade(file)
      if (gate === 'return') await reached(`start-${version}`)
      else if (gate !== undefined && gate !== 'hold') await reached(`${gate}-${to}`)
      await until(`it is ${phase}`, async () => (await object())?.phase === phase, 60_000, object)
    }

    async function kill(victim: Victim): Promise<void> {
      const hosted = hostedProcesses(join(fleet.directory, 'p0'))
      const those = hosted.filter(({ role, version: of }) => {
        if (victim === 'transform') return role === 'transform'
        return victim === 'all' || (role === 'object' && of === (victim === 'old' ? version : version + 1))
      })
      const dies = victim === 'daemon' || victim === 'all'
      const gone = dies ? once(daemon.process, 'exit') : undefined
      if (dies) daemon.process.kill('SIGKILL')
      if (victim !== 'daemon') {
        assert.ok(those.length > 0, `no ${victim} among ${JSON.stringify(hosted)}`)
        for (const { pid } of those) process.kill(pid, 'SIGKILL')
      }
      await gone
    }

    /** Waits until the serving process and its attempt are all that remains of the upgrade. */
    async function whole(): Promise<void> {
      await until(
        'one process is left, the one that serves',
        () => {
          const left = hostedProcesses(join(fleet.directory, 'p0'))
          const [one] = left
          return left.length === 1 && one?.version === version && one.parent === daemon.process.pid
        },
        10_000,
        () => hostedProcesses(join(fleet.directory, 'p0'))
      )
      const attempts = () => readdir(join(fleet.directory, 'p0', 'objects', SET))
      await until('one attempt is left', async () => (await attempts()).length === 1, 10_000, attempts)
      const elements = Array.from({ length: 10 * version }, (_, x) => x)
      assert.deepEqual(await call('all'), elements)
    }

    const write = async () => {
      for (let x = 10 * (version - 1); x < 10 * version; x++) await call('insert', x)
    }

    before(async () => {
      await restart()
      await mkdir(gates())
      await client.injectUpgrade(await packed())
      await serves(1)
      version = 1
      await write()
    })

    /** Returns the file that a process creates when it reaches the case's gate. */
    const standing = ({ gate }: Case) =>
      join(
        gates(),
        `${gate === 'return' ? `start-${version}` : gate === 'hold' ? gate : `${gate}-${version + 1}`}.reached`
      )

    /** Waits until the peer is back at the same step and gate after a kill, with a live process. */
    async function heldAgain(one: Case): Promise<void> {
      const isHeld = async () => {
        const found = await object()
        if (found?.phase !== one.phase) return false
        if (one.gate === undefined) return found.serving && found.version === version
        const pid = Number(await readFile(standing(one), 'utf8'))
        return hostedProcesses(join(fleet.directory, 'p0')).some((hosted) => hosted.pid === pid)
      }
      await until(`it is ${one.phase} again`, isHeld, 60_000, object)
    }

    for (const one of cases) {
      const where = one.gate === undefined || one.gate === 'return' ? '' : ` (${one.gate})`
      const how = one.isPlain ? ', without a TF' : ''
      it(`L3, L20: ${one.phase}${where}${how}: ${one.victims.join(', then ')} killed`, async () => {
        await hold(one)
        for (const victim of one.victims) {
          await kill(victim)
          const survivor = one.gate === 'busy-transform' ? Number(await readFile(standing(one), 'utf8')) : undefined
          // A busy process does not notice that its daemon has died. The next daemon must kill it and start over.
          if (survivor !== undefined) {
            assert.notEqual(await startTimeOf(survivor), null)
            await rm(standing(one))
          } else if (victim === one.victims.at(-1)) await openAll()
          if (victim === 'daemon' || victim === 'all') await restart()
          if (survivor !== undefined) {
            await reached(`busy-transform-${version + 1}`)
            assert.equal(await startTimeOf(survivor), null)
            await openAll()
          } else if (victim !== one.victims.at(-1)) await heldAgain(one)
        }
        if (one.gate === undefined) {
          await heldAgain(one)
          const [pause] = (await client.status()).pauses
          await client.injectStatement(fleet.statement({ what: 'resume', lifts: pause!.hash }))
        }
        if (one.gate === 'return') {
          await serves(version)
          assert.equal((await object())?.failed.at(-1)?.version, version + 1)
          await whole()
          const { hash } = (await client.status()).log.at(-1)!
          await client.injectStatement(fleet.statement({ what: 'retry', target: hash, peer: null }))
        }
        await serves(version + 1)
        version += 1
        await write()
        await whole()
      })
    }
  })
}
