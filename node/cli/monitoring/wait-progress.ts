/** Turns a status into the lines that `wait` shows before the outcome: what each peer is doing, and other problems. */

import { formatCommand, formatRemedy, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { oneLine } from '../../base/os/text-layout.ts'
import { isRunHalted } from '../../peer/status/applications/migration-runs.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import type { Concern, Forecast, LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { listHosted } from '../../peer/status/rollout/installations.ts'
import { Activities, compareNames, figureOf } from '../../peer/status/rollout/rollout-activity.ts'
import { sanitized } from '../command-output.ts'
import type { PeerLine } from '../peer-progress.ts'

/** Returns one line for each object of the upgrade on each peer that hosts the object, or may turn out to host it. */
export function listPeerLines(status: Status, { version, classes }: LoggedUpgrade): PeerLine[] {
  const activities = new Activities(status)
  const now = Date.parse(status.at)
  const lines = classes.flatMap(({ object, name }) =>
    listHosted(status, object).map((peer): PeerLine => {
      const activity = activities.of(peer, object, version)
      const runs = peer.objects[object]?.version ?? 0
      return {
        name: `${activities.nameOf(peer.peer)}${classes.length > 1 ? ` ${name}` : ''}`,
        state: activity.state,
        label: runs === 0 ? '--' : `v${runs}`,
        text: activity.text,
        figure: figureOf(activity, now)
      }
    })
  )
  return lines.sort((a, b) => compareNames(a.name, b.name))
}

/** Says which peers keep the old version serving, because a task or an outside process uses its data (Y40, Y41). */
export function listDataWaits(status: Status, version: number): string[] {
  return status.peers.flatMap((peer) =>
    Object.entries(peer.objects).flatMap(([object, { target, why, reason, serving }]) => {
      if (peer.missed || target !== version || (why?.kind !== 'task' && why?.kind !== 'database')) return []
      const command = formatCommand(upstart`tasks ${object} --host ${peerArgument(status, peer.peer)}`)
      const meanwhile = serving ? ', while the old version serves' : ''
      return sanitized(oneLine(`${nameOf(peer)} ${reason}${meanwhile}; see "${command}"`))
    })
  )
}

/** Says that a release waits for the unreachable host of a `migrateOnce`. That host may return, so the wait goes on (L44). */
export function listRunWaits(status: Status, { version, mayRecover, text, remedy }: Forecast): string[] {
  const isHalted = status.log.some((one) => one.version === version && isRunHalted(status, one))
  return isHalted && mayRecover ? [sanitized(oneLine(`still waiting: ${text}; ${formatRemedy(remedy)}`))] : []
}

/** Names the current step of the schedule if there are several steps, and estimates the time left if the peers are taking turns. */
export function describeStage(status: Status, { version, classes }: LoggedUpgrade): string[] {
  const steps = status.rollouts.find((one) => one.version === version)?.steps ?? []
  const at = steps.findIndex(({ state }) => state !== 'done')
  const step = steps[at]
  if (step?.state === 'halted') return []
  const leftMs = Math.max(
    ...status.tally.objects
      .filter(
        ({ object, versions }) => versions[0]?.version === version && classes.some((one) => one.object === object)
      )
      .map((one) => one.leftMs ?? 0)
  )
  return [
    ...(step === undefined || steps.length === 1 ? [] : [`step ${at + 1} of ${steps.length}, ${step.title}`]),
    ...(leftMs >= 1000 ? [`about ${formatDuration(leftMs)} left`] : [])
  ]
}

const MAX_PROBLEMS = 5

export function listOtherProblems(concerns: readonly Concern[]): string[] {
  const lines = concerns.slice(0, MAX_PROBLEMS).map(({ text, fix }) => oneLine(`note: ${text}; fix: ${fix}`))
  const more = concerns.length - lines.length
  return more === 0 ? lines : [...lines, `note: "upstart status" lists ${more} more`]
}
