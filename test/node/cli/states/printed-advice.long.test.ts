/**
 * Runs every command that is printed in an incident, on real peers. Each option that changes something gets an incident of its own.
 * - No printed command is refused.
 * - An option that takes the service down, or that gives up writes, says so.
 * - The first option that changes something ends the incident, and keeps all writes.
 */
import assert from 'node:assert/strict'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { type PrintedStep, readOptions } from '../../../rigs/swarm/printed-advice.ts'
import { PASSIVE } from '../../../rigs/swarm/remedy-chooser.ts'
import { AdvisedFleet, CORRECTED_EDITION } from './advised-fleet.ts'

interface Incident {
  /** Returns what the operator has read. */
  cause(fleet: AdvisedFleet): Promise<string[]>
  /** The edition that serves once the incident is over. */
  edition: number
}

const STATUS = ['status', '--verbose']

async function release(fleet: AdvisedFleet): Promise<void> {
  fleet.write(1)
  await fleet.run(['deploy'])
  await fleet.request('POST')
}

const INCIDENTS: Record<string, Incident> = {
  'a migration that hangs': {
    edition: CORRECTED_EDITION,
    async cause(fleet) {
      await release(fleet)
      fleet.write(2, { migrate: 'sleep 600', rehearse: '{ limit: 15s }' })
      return [await fleet.run(['deploy']), await fleet.run(STATUS)]
    }
  },
  'a "revert" that fails': {
    edition: 1,
    async cause(fleet) {
      await release(fleet)
      fleet.write(2, { revert: 'exit 1' })
      await fleet.run(['deploy'])
      await fleet.request('POST')
      await fleet.run(['undo'])
      return [await fleet.run(['wait']), (await fleet.read(['undo'])).text, await fleet.run(STATUS)]
    }
  },
  'a promotion that fails': {
    edition: CORRECTED_EDITION,
    async cause(fleet) {
      await fleet.start('staging')
      await release(fleet)
      // Only production has rows.
      fleet.write(2, { migrate: '[ ! -s rows.txt ] || exit 1' })
      await fleet.stage(['deploy', '--context', fleet.contextOf('staging')])
      return [await fleet.run(['deploy', '--from', fleet.contextOf('staging')])]
    }
  }
}

const isPassive = (steps: readonly PrintedStep[]): boolean => steps.every(({ args }) => PASSIVE.has(args[0]!))
const nameOf = (steps: readonly PrintedStep[]): string => steps.map(({ args }) => args.join(' ')).join('; ')

/** Takes the option at a position in a new fleet. Returns the number of options. */
async function takeOption({ cause, edition }: Incident, position: number): Promise<number> {
  await using fleet = new AdvisedFleet()
  await fleet.start('production')
  const printed = (await cause(fleet)).flatMap(readOptions)
  const distinct = [...Map.groupBy(printed, nameOf).values()].map(([first]) => first!)
  const before = (await fleet.request('GET'))!
  if (position === 0) for (const steps of distinct.filter(isPassive)) await fleet.follow(steps)
  const changing = distinct.filter((steps) => !isPassive(steps))
  const steps = changing[position]!
  await fleet.follow(steps)
  const after = await fleet.request('GET')
  const words = steps.map((one) => one.words).join()
  const explain = (fault: string): string => `"${nameOf(steps)}" ${fault}:\n${fleet.transcript}`
  if (position === 0) assert.deepEqual(after, { edition, rows: before.rows }, explain('does not end the incident'))
  if (after === undefined) assert.match(words, /outage/, explain('takes the service down'))
  else if (after.rows < before.rows) assert.match(words, /give up|gives up/, explain('loses writes'))
  return changing.length
}

describe('the printed advice', function () {
  this.timeout(1_800_000)
  for (const [title, incident] of Object.entries(INCIDENTS))
    it(`works as it is printed after ${title}`, async function () {
      if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
      const count = await takeOption(incident, 0)
      for (let position = 1; position < count; position++) await takeOption(incident, position)
    })
})
