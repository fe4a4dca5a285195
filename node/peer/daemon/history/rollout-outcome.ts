/** Puts the end of a roll-out into words, for the history and for notifications. */
import { formatCount } from '../../../../src/format.ts'
import type { FleetEvent } from '../../status/report/history.ts'
import type { LoggedUpgrade, Status } from '../../status/report/status.ts'
import { forecast } from '../../status/rollout/forecast.ts'

/** Returns undefined while the roll-out can still go on. A halted roll-out has not ended, and is reported as a problem. */
export function outcomeOf(status: Status, upgrade: LoggedUpgrade): Pick<FleetEvent, 'event' | 'text'> | undefined {
  const { version, hash } = upgrade
  const { state, outcome, of } = forecast(status, hash)
  const subject = `the roll-out of version ${version}`
  if (state === 'replaced') {
    const successor = status.log.find(({ replaces }) => replaces.includes(hash))!
    return { event: 'replaced', text: `${subject} has ended: version ${successor.version} replaces it` }
  }
  if (state === 'removed') return { event: 'aborted', text: `${subject} has ended, because its service was removed` }
  if (outcome === 'aborted') return { event: 'aborted', text: `${subject} was aborted` }
  if (state !== 'done') return undefined
  const where =
    status.tally.by === 'records'
      ? `it runs on ${formatCount(of, 'peer')}`
      : 'the census counts no peer on an older version'
  return { event: 'completed', text: `${subject} is complete: ${where}` }
}
