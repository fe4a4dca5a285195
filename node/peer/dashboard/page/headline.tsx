/** The top of the dashboard: a one-sentence summary, a version bar for each object, and everything that needs an operator's attention. */

import { meaningOf } from '../../../../src/overlay/protocol/alarms.ts'
import { formatDuration, formatElapsed } from '../../../../src/schedule/duration.ts'
import { describePauseEnd, describePauseScope } from '../../../../src/statements/describe.ts'
import { describeOutage, describeSparedHosts } from '../../status/health/client-experience.ts'
import { findUnlisted, verdictOf } from '../../status/health/headline.ts'
import { remedyForPause } from '../../status/remedies/remedies.ts'
import { isOffAsAllowed } from '../../status/report/absent-hosts.ts'
import { nameOf } from '../../status/report/peer-status.ts'
import {
  byUrgency,
  describePatches,
  describeRestored,
  describeStandings,
  lacksRollback
} from '../../status/report/service-summary.ts'
import type { Alarm, Concern, Status } from '../../status/report/status.ts'
import type { ObjectTally } from '../../status/rollout/rollout-timeline.ts'
import { findNewestInUse } from '../../status/rollout/upgrade-end.ts'
import { colourOf } from './colours.ts'
import { Ago, Fix, sentence } from './parts.tsx'
import { peers, shortHash } from './status-summary.ts'

const DECISION = 'asks'

/**
 * Shows the most severe concern with its cause and its fix, or otherwise the progress of the newest upgrade. No other
 * part of the dashboard repeats that concern. An outage takes its place in the title, and the concern moves below it.
 */
export function Headline({ status }: { status: Status }) {
  const { tally, log, concerns = [] } = status
  const { state, text, cause, remedy = [], leftMs } = headlineOf(status)
  const newest = findNewestInUse({ log })
  const restored = newest && describeRestored(status, newest)
  const [worst] = concerns
  // The list of pauses has the details of a pause, and the steps and the peers show what a healthy roll-out is waiting for.
  const isShownBelow = state === 'waiting' || state === 'moving' || worst?.kind === 'pause'
  const left = leftMs === null ? [] : [`about ${formatDuration(leftMs)} left at this pace`]
  const displaced = (describeOutage(status) ?? text) === text ? [] : [text]
  const details = [...displaced, ...(cause === null || isShownBelow ? [] : [cause]), ...left]
  return (
    <section class="headline" aria-labelledby="verdict">
      <div aria-live="polite">
        <h1 id="verdict">{titleOf(status)}</h1>
        <p class="detail">
          <Verdict status={status} />
          {details.length > 0 && ` · ${details.join(' · ')}`}
        </p>
      </div>
      {remedy.length > 0 && !isShownBelow && (
        <div class={`card remedy ${state === DECISION ? 'decisions' : 'troubles'}`}>
          <h2>{state === DECISION ? 'To decide' : 'To fix'}</h2>
          <Fix remedy={remedy} />
        </div>
      )}
      {byUrgency(tally.objects, concerns).map((object) => (
        <Bar key={object.object} object={object} status={status} />
      ))}
      {newest !== undefined && (
        <p class="quiet">
          Version {newest.version}: {restored ?? newest.description.split('\n')[0]}
          {restored === undefined && lacksRollback(status) && ' · this version has no rollback'}
          {describeStandings(status, newest).map((one) => ` · ${one}`)}
          {tally.by === 'census' && ` · counts are estimates for the whole fleet, ± 5 %`}
          {tally.by === 'sample' && ` · counts cover only the ${peers(tally.known)} known here`}
        </p>
      )}
    </section>
  )
}

export const describeSilence = (status: Status | null, ageMs: number): string =>
  status === null
    ? 'No data from the peer'
    : `No contact with ${status.name ?? nameOf(status)} for ${formatElapsed(Math.max(1000, ageMs))}`

/** Takes the place of the headline, because the last verdict says nothing about the present. */
export function Silence({ status, ageMs, needsToken }: { status: Status | null; ageMs: number; needsToken: boolean }) {
  return (
    <section class="headline silence" aria-labelledby="verdict">
      <h1 id="verdict" class="wrong">
        {describeSilence(status, ageMs)}
      </h1>
      <p class="detail">
        The state of the fleet is unknown.
        {status !== null && ` Everything below may be out of date. The last report was: ${titleOf(status)}.`}
      </p>
      <div class="card remedy troubles">
        <h2>To fix</h2>
        {needsToken ? (
          <p class="fix" role="alert">
            This fleet is private, and this address has no valid token. Open the address that{' '}
            <code>upstart status --verbose</code> prints when it asks this peer.
          </p>
        ) : (
          <p class="fix">
            Check the peer and your connection to it with <code>upstart status</code>, or open the dashboard of another
            peer. This page reconnects by itself.
          </p>
        )}
      </div>
    </section>
  )
}

/** The headline is always present, because the dashboard is served by the same release that produces the status. */
const headlineOf = ({ headline }: Status): NonNullable<Status['headline']> => headline!

export function titleOf(status: Status): string {
  const { text } = headlineOf(status)
  const [worst] = status.concerns
  const spared = worst && describeSparedHosts(status, worst)
  return sentence(describeOutage(status) ?? (spared === undefined ? text : `${text}; ${spared}`))
}

function Verdict({ status }: { status: Status }) {
  const mood = status.concerns.length || findUnlisted(status) ? 'wrong' : status.unobserved.length ? undefined : 'calm'
  return <span class={mood}>{sentence(verdictOf(status))}</span>
}

/**
 * A bar that shows the share of peers running each version of an object. The version that is being rolled out fills it from the
 * left, and the older versions are only outlined, so that a full bar always means a finished roll-out.
 */
function Bar({ object: { object, peers: all, versions }, status }: { object: ObjectTally; status: Status }) {
  const { log } = status
  const goal = versions.find(({ version }) => log.some((one) => one.version === version && !one.aborted))?.version ?? 0
  const running = versions.filter(({ run, version }) => run > 0 || version === goal)
  const paint = (version: number) =>
    version < goal ? { boxShadow: `inset 0 0 0 2px ${colourOf(version)}` } : { background: colourOf(version) }
  const counted = running.reduce((sum, { run }) => sum + run, 0)
  const absent = versions.reduce((sum, one) => sum + (one.unreachable ?? 0), 0)
  const offline = status.peers.filter((one) => isOffAsAllowed(one) && (one.objects[object]?.version ?? 0) > 0).length
  const unreachable = absent - offline
  const empty = Math.max(0, all - counted - absent)
  return (
    <div class="census">
      <div class="bar" aria-hidden="true">
        {running
          .filter(({ run }) => run > 0)
          .map(({ version, run }) => (
            <span key={version} style={{ flexGrow: run, ...paint(version) }} />
          ))}
        {unreachable > 0 && <span class="unreachable" style={{ flexGrow: unreachable }} />}
        {offline > 0 && <span class="offline" style={{ flexGrow: offline }} />}
        {empty > 0 && <span style={{ flexGrow: empty, background: colourOf(0) }} />}
      </div>
      <ul class="legend" aria-label={`${object} by version`}>
        <li class="name">{object}</li>
        {running.map(({ version, run }) => (
          <li key={version}>
            <i style={paint(version)} />
            {version < goal && 'still on '}version {version}: <b>{run.toLocaleString('en')}</b>
          </li>
        ))}
        {unreachable > 0 && (
          <li>
            <i class="unreachable" />
            unreachable: <b>{unreachable.toLocaleString('en')}</b>
          </li>
        )}
        {offline > 0 && (
          <li>
            <i class="offline" />
            offline: <b>{offline.toLocaleString('en')}</b>
          </li>
        )}
        {empty > 0 && (
          <li>
            <i style={{ background: colourOf(0) }} />
            none yet: <b>{empty.toLocaleString('en')}</b>
          </li>
        )}
      </ul>
    </div>
  )
}

/** Lists the active pauses, which are easy to forget. */
export function Pauses({ pauses, log }: Pick<Status, 'pauses' | 'log'>) {
  if (pauses.length === 0) return null
  return (
    <section class="card pauses" aria-labelledby="pauses">
      <h2 id="pauses">Paused</h2>
      <ul>
        {pauses.map(({ hash, target, of, note, expires, keys, holds }) => (
          <li key={hash}>
            {target === null
              ? 'Every upgrade'
              : `Version ${log.find((one) => one.hash === target)?.version ?? shortHash(target)}`}
            {describePauseScope(of ?? undefined)}
            {note !== '' && `, ${note}`}; {describePauseEnd(expires, (time) => new Date(time).toLocaleString())}, signed
            by key {keys.map(shortHash).join(' and ')}, holds {peers(holds)}
            <Fix remedy={remedyForPause({ hash, of, note })} />
          </li>
        ))}
      </ul>
    </section>
  )
}

/** Lists the concerns that follow the one in the headline, most severe first, each with its cause and its fix. */
export function OtherConcerns({ concerns: all = [] }: Pick<Status, 'concerns'>) {
  const concerns = all.slice(1).map((one) => ({ ...one, ...one.heading }))
  const wrong = concerns.filter(({ grade }) => grade !== DECISION)
  // Pauses are listed separately.
  const decisions = concerns.filter(({ grade, kind }) => grade === DECISION && kind !== 'pause')
  return (
    <>
      <ConcernList id="troubles" title="Also to fix" concerns={wrong} />
      <ConcernList id="decisions" title="Also to decide" concerns={decisions} />
    </>
  )
}

/** Lists the parts of the fleet whose problems this peer cannot see. */
export function Unobserved({ status }: { status: Status }) {
  const gaps = (status.unobserved ?? []).map(({ text, remedy }) => ({ text, remedy, cause: null }))
  return <ConcernList id="unobserved" title="Not known here" concerns={gaps} />
}

/** Says when each host was last patched, and what the timers do. */
export function Patches({ status }: { status: Status }) {
  const lines = describePatches(status)
  if (lines.length === 0) return null
  return (
    <section class="card" aria-labelledby="patches">
      <h2 id="patches">Patches</h2>
      {lines.map((line) => (
        <p key={line}>{sentence(line)}</p>
      ))}
    </section>
  )
}

function ConcernList({
  id,
  title,
  concerns
}: {
  id: string
  title: string
  concerns: readonly Pick<Concern, 'text' | 'cause' | 'remedy'>[]
}) {
  if (concerns.length === 0) return null
  return (
    <section class={`card ${id}`} aria-labelledby={id}>
      <h2 id={id}>{title}</h2>
      <ul>
        {concerns.map(({ text, cause, remedy }) => (
          <li key={`${text} ${cause}`} class="concern">
            <b>{sentence(text)}</b>
            {cause !== null && `: ${cause}`}
            <Fix remedy={remedy} />
          </li>
        ))}
      </ul>
    </section>
  )
}

/** An alarm is about the past, so it gives no advice. While its cause lasts, a concern above has the fix. */
export function Alarms({ alarms, now }: { alarms: readonly Alarm[]; now: number }) {
  const newest = [...alarms].reverse()
  if (newest.length === 0) return null
  return (
    <details class="card alarms">
      <summary>
        {newest.length === 1 ? '1 alarm on this peer,' : `${newest.length} alarms on this peer, the latest`}{' '}
        <Ago at={Date.parse(newest[0]!.at)} now={now} />
      </summary>
      <ul>
        {newest.slice(0, 20).map(({ at, name, text }, index) => (
          <li key={`${at}${index}`}>
            <Ago at={Date.parse(at)} now={now} /> <b>{name}</b> {text}
            <p class="quiet">{meaningOf(name)?.meaning.replaceAll('`', '')}</p>
          </li>
        ))}
      </ul>
    </details>
  )
}
