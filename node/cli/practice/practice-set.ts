/** `host set` on a practice fleet. */
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { describeListeners } from '../fleet/service-urls.ts'
import type { HostSetup } from '../hosts/host-setup.ts'
import { PracticeFleet } from './practice-fleet.ts'
import { refuseManaged } from './practice-settings.ts'

/** @param destinations the names of peers. As in an ssh destination, a user may precede the name. */
export async function setOnPracticePeers(
  { steps, context, settings, options }: HostSetup,
  destinations: readonly string[]
): Promise<Answer> {
  const all = context.hosts.map(({ name }) => name)
  const names = destinations.length === 0 ? all : [...new Set(destinations.map((one) => one.replace(/^.*@/, '')))]
  const unknown = names.find((name) => !all.includes(name))
  if (unknown !== undefined)
    throw new Refusal('Usage', `${context.name} is a practice fleet, whose peers are ${all.join(', ')}`, {
      fix: `name one of them${didYouMean(unknown, all)}; for real hosts, create a fleet without --local in another directory`
    })
  refuseManaged(settings)
  const fleet = new PracticeFleet(steps, context, options.for)
  const planned = await fleet.plan(names, settings)
  const restarted = await fleet.apply(planned)
  const listeners = await fleet.awaitPlanned(planned)
  const running = await fleet.listRunning(names)
  const stopped = names.filter((name) => !running.includes(name))
  const notes = [
    ...fleet.notes,
    ...stopped.map((name) => `${name} is not running, and gets the settings when it starts`)
  ]
  const restarts = restarted.length === 0 ? 'no peer was restarted' : `restarted ${restarted.join(', ')}`
  const lines = [`fleet ${context.name}: configured ${names.join(', ')}; ${restarts}`, ...describeListeners(listeners)]
  const hosts = context.hosts.filter(({ name }) => names.includes(name))
  return withNotes({ json: { hosts, restarted, listeners, notes }, text: lines.join('\n') }, notes)
}
