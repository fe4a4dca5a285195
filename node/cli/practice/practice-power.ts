/** Switches peers of a practice fleet off and on, for `fleet stop PEER` and `fleet start` (SPEC C62). */
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { Invocation } from '../command.ts'
import type { Answer } from '../command-output.ts'
import type { FleetContext } from '../context/context-file.ts'
import { Steps } from '../fleet/steps.ts'
import { PracticeFleet } from './practice-fleet.ts'

/** Returns the named peers, or all peers if none is named. @throws Refusal `Usage` unless each is a peer of a practice fleet */
function selectPeers(context: FleetContext, named: readonly string[], verb: 'start' | 'stop'): string[] {
  if (!context.isPractice)
    throw new Refusal('Usage', `${context.name} is not a practice fleet`, {
      fix: `${verb} a peer on its host with "systemctl ${verb} upstart-peer"`
    })
  const all = context.hosts.map(({ name }) => name)
  const unknown = named.find((name) => !all.includes(name))
  if (unknown !== undefined)
    throw new Refusal('Usage', `the practice fleet ${context.name} has no peer called ${unknown}`, {
      fix: `name one of ${all.join(', ')}, or none to ${verb} all of them${didYouMean(unknown, all)}`
    })
  return named.length === 0 ? all : all.filter((name) => named.includes(name))
}

const openFleet = (invocation: Invocation, context: FleetContext): PracticeFleet =>
  new PracticeFleet(new Steps(invocation, { root: context.root, ...context.credentials }), context)

export async function stopPeers(
  invocation: Invocation,
  context: FleetContext,
  named: readonly string[]
): Promise<Answer> {
  const names = selectPeers(context, named, 'stop')
  const stopped = await openFleet(invocation, context).switchOff(names)
  const result = stopped.length === 0 ? `${names.join(', ')} had already stopped` : `stopped ${stopped.join(', ')}`
  const next = `to start ${names.length === 1 ? 'it' : 'them'} again: ${formatCommand(upstart`fleet start ${names}`)}`
  return { json: { name: context.name, stopped }, text: `fleet ${context.name}: ${result}\n${next}` }
}

export async function startPeers(
  invocation: Invocation,
  context: FleetContext,
  named: readonly string[]
): Promise<Answer> {
  const names = selectPeers(context, named, 'start')
  const started = await openFleet(invocation, context).switchOn(names)
  const result = started.length === 0 ? `${names.join(', ')} had already started` : `started ${started.join(', ')}`
  return { json: { name: context.name, started }, text: `fleet ${context.name}: ${result}` }
}
