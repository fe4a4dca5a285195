/**
 * Rolls out the same release on real and on simulated peers, and compares the order of events (SPEC M83). The canary goes offline
 * before the release is approved, and returns after the others have it. Hosts are named by their rank as canaries, which depends on
 * their ids.
 */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { trySandbox } from '../../node/peer/processes/sandbox.ts'
import { Simulator } from '../../sim/fleet/simulator.ts'
import * as simulatedHashing from '../../sim/names.ts'
import { compile } from '../../sim/scenario-file/compile.ts'
import { readUpgrade } from '../../sim/scenario-file/upgrade-file.ts'
import { placeOf } from '../../src/overlay/gossip/places.ts'
import type { Effect } from '../../src/overlay/protocol/events.ts'
import { hash53 } from '../../src/overlay/protocol/record-signing.ts'
import { until } from '../harness/fleet.ts'
import { type Till, TillFleet } from '../harness/till-fleet.ts'
import { UpgradeFiles } from './upgrade-files.ts'

const MINUTE = 60_000
const RANKS = ['canary', 'substitute', 'follower']
const SCHEDULE = 'schedule: { sequence: [manual, { canary: { count: 1, soak: 2s } }] }'
/** The steps of an upgrade. Cleaning up and the restart of the old version run concurrently with them. */
const STEPS = new Set(['rehearse', 'warm', 'drain', 'transform', 'prove', 'overlap', 'serve'])

/** A returning host rehearses if the approval reaches it before the result of another host does, and either may come first. */
const isDetermined = (step: string): boolean => step !== 'canary: rehearse'

function nameStep(effect: Effect): string {
  if (effect.type === 'run') return effect.command.command
  return effect.type === 'rehearsal' && effect.request.step === 'run' ? 'rehearse' : ''
}

function readSteps({ daemon }: Till, rank: number): { time: number; text: string }[] {
  const lines = daemon.stderr.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line))
  return lines.flatMap(({ time, msg, command }) => {
    const step = msg.startsWith('rehearsing the upgrade') ? 'rehearse' : msg === 'host command' && command
    return STEPS.has(step) ? [{ time, text: `${RANKS[rank]}: ${step}` }] : []
  })
}

describe('M83: the order of events on real and on simulated peers', function () {
  this.timeout(15 * MINUTE)
  let fleet: TillFleet
  let files: UpgradeFiles
  before(async () => {
    files = new UpgradeFiles()
    fleet = new TillFleet()
    await fleet.start(
      RANKS.map(() => ['--log-level', 'info,objects=debug']),
      { UPSTART_TEST_SPEED: '5' }
    )
  })
  after(() => Promise.all([fleet.close(), files.remove()]))

  async function succeed(command: ReturnType<TillFleet['upstart']>): Promise<void> {
    const { code, out, error } = await command
    assert.equal(code, 0, error + out)
  }

  /** Installs a service, and ships a release of it that awaits its approval. Returns the file of that release. */
  async function ship(name: string, settings: string): Promise<string> {
    const service = `name: ${name}\ncommand: node server.cjs\nhosts: each\n${SCHEDULE}\n${settings}\n`
    fleet.commit(1)
    fleet.commitFiles(1, { 'upstart-service.yaml': service })
    await succeed(fleet.sign('deploy'))
    for (const till of fleet.tills) await fleet.sell(till)
    fleet.commitFiles(2, { [name]: 'a change' })
    const { out, error } = await fleet.sign('deploy')
    assert.match(error + out, /upstart approve/)
    const file = join(files.folder, `${name}.upgrade`)
    await succeed(fleet.upstart('fetch', `${(await fleet.status()).head.version}`, '-o', file))
    return file
  }

  async function playReal(name: string, file: string): Promise<string[]> {
    const { version, hash } = await readUpgrade(file)
    const place = ({ daemon }: Till): number => placeOf({ hash53 }, hash, daemon.peer)
    const ranked = fleet.tills.toSorted((a, b) => place(a) - place(b))
    const untilAll = async (phase: string, wanted: number): Promise<void> => {
      for (const till of fleet.online) {
        const isThere = async (): Promise<boolean> => {
          const object = (await fleet.status([till])).objects[name]
          return object?.phase === phase && object.version === wanted
        }
        await until(`${till.name} is ${phase} at version ${wanted}`, isThere, 5 * MINUTE, () =>
          till.daemon.stderr.slice(-10)
        )
      }
    }
    await untilAll('waiting', version - 1)
    await fleet.switchOff(ranked[0]!)
    const since = Date.now()
    await succeed(fleet.sign('approve', `${version}`))
    // Reading the log costs the peers nothing, unlike asking for their status.
    const listSteps = () => ranked.flatMap(readSteps).filter(({ time }) => time >= since)
    const haveSwitched = (): boolean =>
      listSteps().filter(({ text }) => text.endsWith('serve')).length >= fleet.online.length
    await until('the online hosts have switched', haveSwitched, 5 * MINUTE)
    await fleet.switchOn(ranked[0]!)
    await until('the canary has switched', haveSwitched, 5 * MINUTE)
    await untilAll('idle', version)
    return listSteps()
      .sort((a, b) => a.time - b.time)
      .map(({ text }) => text)
  }

  async function playSimulated(file: string): Promise<string[]> {
    const operator = [{ at: '61s', do: 'approve', version: 2 }]
    const { document, enclosed } = await files.load({ peers: 3, groups: { size: 3 }, upgrades: [{ file }], operator })
    const simulator = new Simulator(compile(document, enclosed, 1), {})
    const { world, machines, checkers } = simulator
    simulator.advance(MINUTE)
    const place = (id: string): number => placeOf(simulatedHashing, world.entries[1]!.hash, id)
    const ranked = machines.toSorted((a, b) => place(a.id) - place(b.id))
    const steps: string[] = []
    const check = checkers.onStep.bind(checkers)
    checkers.onStep = (machine, event, effects) => {
      const rank = RANKS[ranked.findIndex(({ id }) => id === machine.id)]
      for (const step of effects.map(nameStep)) if (STEPS.has(step)) steps.push(`${rank}: ${step}`)
      check(machine, event, effects)
    }
    ranked[0]!.crash()
    simulator.advance(5 * MINUTE)
    ranked[0]!.boot()
    assert.deepEqual(simulator.run().violations, [])
    return steps
  }

  for (const [title, name, settings, typical] of [
    ['is the same for a release that is rehearsed and stops first', 'Till', 'data: [sales.txt]', 'rehearse'],
    ['is the same for a release that overlaps', 'Front', 'overlap: true\nrehearse: none', 'overlap']
  ] as const)
    it(title, async function () {
      if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
      const file = await ship(name, settings)
      const real = await playReal(name, file)
      assert.deepEqual((await playSimulated(file)).filter(isDetermined), real.filter(isDetermined))
      assert.ok(real.includes(`substitute: ${typical}`), real.join('\n'))
    })
})
