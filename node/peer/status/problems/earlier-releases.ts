/** Lets commands show the problems of a fleet although the queried peer runs a release that does not list them (SPEC J3). */

import { advise, upstart, withFix } from '../../../../src/remedy.ts'
import { TICKET_WARNING_MS } from '../../../../src/trust/ticket.ts'
import { remedyOf } from '../earlier-releases.ts'
import { headlineOf } from '../health/headline.ts'
import type { Concern, Status } from '../report/status.ts'
import { forecastFields } from '../rollout/forecast.ts'
import { assess } from './assessment.ts'
import { findMissingListeners } from './missing-listeners.ts'
import { type DescribedProblem, Onsets, type Problem } from './problem.ts'
import { fromFaults } from './published-faults.ts'
import { fromSetting } from './setting-problems.ts'

/** Returns the queried peer's own problems from the fields that earlier releases have. Its settings have more detail than its annex. */
function ownProblemsIn({ peer, peers, problems, ticket, objects, at }: Status): Problem[] {
  // Release 0.1.0-779d497 checks no settings.
  const invalid = {
    source: '--ticket',
    value: '',
    grade: 'bad',
    cause: 'it is no longer valid',
    since: at,
    fault: { kind: 'setting', fields: { isTicket: true } }
  } as const
  const ofTicket =
    ticket?.isGood === false
      ? [{ ...invalid, ...withFix(advise('repair', 'issue a new ticket', upstart`admit ${peer}`)) }]
      : []
  const settings = (problems ?? ofTicket).map(fromSetting)
  const published = fromFaults(peer, peers.find(({ self }) => self)?.faults ?? [], Date.parse(at))
  const others = published.filter(({ kind }) => !settings.some((one) => one.kind === kind))
  return [...[...others, ...findMissingListeners(objects)].map((one) => ({ since: at, ...one })), ...settings]
}

/** Peers up to 0.8.0 name no suspect, and set `origin` and `blamesVersion` by other rules. */
function withSuspects(status: Status): Status {
  const versions = status.health?.flatMap((one) => one.versions) ?? []
  if (versions.some(({ suspect }) => suspect !== undefined)) return status
  if (versions.every(({ origin }) => origin === undefined) && !status.halts?.length) return status
  const onsets = new Onsets()
  onsets.date(status.fleetProblems!, status.at)
  const { health, halts } = assess(status, ownProblemsIn(status), onsets)
  return { ...status, health, halts }
}

/** Returns a status that lists its problems. If the peer has not assessed them, this release does so from what the peer reports. */
export function withProblems(status: Status): Status {
  if (status.fleetProblems !== undefined) return withSuspects(status)
  const { peer, ticket, at } = status
  const isExpiring = ticket?.isGood === true && Date.parse(ticket.expires) - Date.parse(at) < TICKET_WARNING_MS
  const { expiring = isExpiring ? [{ peer, as: 'member' as const, expires: ticket.expires }] : [] } = status
  return { ...status, ...assess({ ...status, expiring }, ownProblemsIn(status)) }
}

/**
 * Adds the remedies and the forecast that earlier releases do not report. The peer's own list of problems stays, because it has
 * their times and details. A problem that this release does not derive keeps the peer's sentence as its remedy.
 */
export function withRemedies(told: Status): Status {
  const status = withProblems(told)
  const derived = assess(status, ownProblemsIn(status))
  const complete = <One extends DescribedProblem | Concern>(listed: One[], own: One[], keyOf: (one: One) => unknown) =>
    listed.map((one) => {
      const same = own.find((other) => keyOf(other) === keyOf(one))
      return { ...one, ...withFix(one.remedy ?? remedyOf(same ?? one)) }
    })
  const fleetProblems = complete(status.fleetProblems!, derived.fleetProblems, ({ key }) => key)
  const concerns = complete(told.concerns ?? status.concerns ?? derived.concerns, derived.concerns, ({ keys }) =>
    keys?.join()
  )
  const assessed = { ...status, fleetProblems, concerns }
  const completed = { ...assessed, ...forecastFields(assessed) }
  return { ...completed, headline: headlineOf(completed) }
}
