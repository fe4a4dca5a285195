/** Condenses the checks, the rehearsals and the canaries of a version into the few lines of a successful `deploy`. */

import { formatCount, formatSome } from '../../../src/format.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { declaresDatabase, decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { countMixedCalls, hasUncheckedCalls } from '../../authoring/check/chain-text.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { foreseeUndo } from '../../peer/status/remedies/rollback-choice.ts'
import { listRehearsals, type PeerRehearsal } from '../../peer/status/report/rehearsal-status.ts'
import type { Concern, Forecast, LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import type { CheckedUpgrade } from '../authoring/pack.ts'
import { noteLines } from '../command-output.ts'
import { listFindings, listGaps, warnOfUncomparedReads } from './rehearsal-verdict.ts'

/** What was observed about a version, and what was not. Each list has its most important item first. */
export interface Evidence {
  checked?: string[]
  unchecked?: string[]
  /** Whole lines, with their labels, that the operator has to read. They are never left out. */
  urgent?: string[]
  notes?: string[]
}

/** Two rows of a terminal. Further items of a list are only counted. */
const MAX_LIST_LENGTH = 140

/** @param room the number of lines that further notes may fill. It is infinite if nothing may be left out. */
export function formatEvidence(all: readonly Evidence[], room: number): string[] {
  const collect = (part: keyof Evidence): string[] => [...new Set(all.flatMap((one) => one[part] ?? []))]
  const list = (label: string, items: readonly string[]): string[] => {
    if (room === Number.POSITIVE_INFINITY) return items.map((one) => `${label}: ${one}`)
    const shown = items.filter((_, at) => at === 0 || items.slice(0, at + 1).join('; ').length <= MAX_LIST_LENGTH)
    const more = shown.length < items.length ? `; and ${items.length - shown.length} more (--verbose)` : ''
    return items.length === 0 ? [] : [`${label}: ${shown.join('; ')}${more}`]
  }
  const checks = [...list('checked', collect('checked')), ...list('not checked', collect('unchecked'))]
  const notes = collect('notes').map((one) => `note: ${one}`)
  const urgent = collect('urgent')
  const left = room - checks.length - urgent.length
  const kept = notes.slice(0, Math.max(0, left - 1))
  const count = `note: --verbose shows ${formatCount(notes.length - kept.length, 'more note')}`
  const shown = notes.length <= Math.max(1, left) ? notes : [...kept, count]
  return [...checks, ...urgent, ...shown]
}

/** Summarizes the checks on this machine. They do not run programs and servers, which is not worth a remark. */
export function summarizeChecks({ manifest, chains, types, hints, oldClients }: CheckedUpgrade): Evidence {
  const evidence: Required<Evidence> = { checked: [], unchecked: [], urgent: [], notes: [] }
  const [runHost] = manifest.classes.flatMap((one) => decodeVersion(one).runHost ?? [])
  if (runHost !== undefined && !declaresDatabase({ manifest }))
    evidence.unchecked.push('the database, which is not copied or rehearsed')
  if (runHost?.takesOver === true)
    evidence.unchecked.push('whether the unreachable host of the previous "migrateOnce" runs that of another deploy')
  for (const chain of chains) {
    const { className, compared, methods, gaps, findings, notes } = chain
    if (manifest.classes.some((one) => one.to === className && decodeVersion(one).isProgram)) continue
    const specified = manifest.checked?.classes.includes(className) === true ? ', and its specification' : ''
    if (compared > 0) evidence.checked.push(`${formatCount(compared, 'response')} of ${className}${specified}`)
    if ((chain.invariants?.histories ?? 0) > 0) evidence.checked.push(`the invariants of ${className}`)
    const missed = new Set(methods.flatMap(({ method, gap }) => (gap === null ? [] : `${method}()`)))
    if (missed.size > 0) evidence.unchecked.push(`${formatSome([...missed])} of ${className}`)
    evidence.unchecked.push(...gaps)
    if (hasUncheckedCalls(chain, specified !== '')) evidence.unchecked.push(`the calls of ${className} to other peers`)
    evidence.notes.push(...notes, ...findings.map(({ text }) => `${className}: ${text}`))
  }
  const group = chains.find((one) => one.group !== undefined)?.group
  const calls = countMixedCalls(group)
  if (calls > 0) evidence.checked.push(`${formatCount(calls, 'call')} between peers of different versions`)
  evidence.unchecked.push(...(group?.gaps ?? []))
  if (types.unchecked !== undefined && types.isOptional !== true)
    evidence.unchecked.push(`the types, because ${types.unchecked}`)
  evidence.notes.push(...types.errors.map((one) => `type error in ${one}`), ...hints)
  evidence.urgent.push(...noteLines(oldClients))
  return evidence
}

/**
 * States the forecast of a dry run. No peer has said yet what it would wait for, so the forecast cannot tell whether a fault of
 * the running version, such as a stopped unit, would hold the new version up.
 */
export function summarizeForecast(forecast: Forecast, status: Status, areHostsIndependent = false): string {
  const { state, text, cause, of } = forecast
  const { concerns } = status
  if (state === 'needs-operator') return `the roll-out will need you: ${text}${cause === null ? '' : `: ${cause}`}`
  if (of === 0) return text
  const isOffline = (id: string): boolean => status.peers.some(({ peer, missed }) => peer === id && missed)
  const isPassedBy = ({ kind, peers }: Concern): boolean =>
    areHostsIndependent && kind === 'peer' && peers.every(isOffline)
  const faults = concerns.filter((one) => one.grade !== 'asks' && !isPassedBy(one)).length
  if (faults === 0) return 'nothing that is known now would keep the roll-out from ending'
  return `"upstart status" lists ${formatCount(faults, 'problem')} that may hold the roll-out up`
}

function hasBrokenOldCode(status: Status, { classes, migrateOnce }: LoggedUpgrade): boolean {
  if (migrateOnce === undefined) return false
  const choice = foreseeUndo(status, classes[0]!.object)
  return choice.outcome === 'chosen' && choice.objections.length > 0
}

/** Summarizes what the peers have observed of a version that they now run. */
export function summarizeRollout(status: Status, { version, classes }: UpgradeDefinition): Evidence {
  const evidence: Required<Evidence> = { checked: [], unchecked: [], urgent: [], notes: [] }
  const upgrade = status.log.find((one) => one.version === version)
  const { classes: logged = [], servers = [], ordered = [], migrateOnce, smokeTest } = upgrade ?? {}
  if (migrateOnce?.state === 'succeeded')
    evidence.checked.push(`"migrateOnce" has succeeded on ${peerArgument(status, migrateOnce.peer)}`)
  if (upgrade !== undefined && hasBrokenOldCode(status, upgrade))
    evidence.urgent.push('warning: the old code has failed on the new schema, so "upstart undo" needs --force')
  for (const { from, to, rehearse, application } of classes) {
    // The line about the database says it all.
    const hasDatabase = application?.database !== undefined
    if (from !== null && application?.migrateOnce !== undefined && application.data.length === 0 && !hasDatabase)
      continue
    const object = logged.find(({ name }) => name === to)?.object
    const own = listRehearsals(status, version).filter((one) => one.object === object)
    const skip = (why: string) => evidence.unchecked.push(`the data of ${to}, because ${why}`)
    if (from === null && smokeTest?.state === 'passed' && !hasDatabase) continue
    if (hasDatabase) addDatabaseRehearsal(evidence, status, own, migrateOnce?.peer, to)
    else if (from === null) evidence.unchecked.push(`the behaviour of ${to}, because it has no earlier version`)
    else if (servers.some((one) => one.object === object)) skip('servers are not rehearsed')
    else if (rehearse?.peers === 'none') skip(`its definition has rehearse: 'none'`)
    else if (own.length === 0) skip(ordered.includes('hasten') ? 'it was hastened' : 'no peer reports a rehearsal')
    else addRehearsals(evidence, status, own, to)
    if (from !== null && status.peers.some(({ workers }) => workers?.[object ?? to] !== undefined))
      evidence.unchecked.push(`the jobs of ${to}, because workers are not rehearsed`)
  }
  for (const { served, unreported, version: tested } of status.canaries) {
    if (tested !== version) continue
    if (served > 0) evidence.checked.push(`${formatCount(served, 'real call')} on the canaries`)
    else evidence.unchecked.push(`real traffic, because the canaries ${unreported > 0 ? 'reported' : 'had'} none`)
  }
  return evidence
}

/** Only the host of the run has rehearsed the database, so its result comes first. */
function addDatabaseRehearsal(
  evidence: Required<Evidence>,
  status: Status,
  all: readonly PeerRehearsal[],
  runHost: string | undefined,
  className: string
): void {
  const { ofHost = [], others = [] } = Object.groupBy(all, ({ peer }) => (peer.peer === runHost ? 'ofHost' : 'others'))
  if (!ofHost.some(({ result }) => result.hasDatabase))
    evidence.unchecked.push('the database, because its rehearsal was skipped')
  if (all.length > 0) addRehearsals(evidence, status, [...ofHost, ...others], className)
}

const nameCheck = ({ comparison, scope }: PeerRehearsal['result']): string =>
  comparison === 'done' && scope === 'conversions' ? 'a comparison of the migrated data' : 'a rehearsal'

/** A peer that had nothing to compare is mentioned only if that is true of all peers. */
function addRehearsals(
  evidence: Required<Evidence>,
  status: Status,
  all: readonly PeerRehearsal[],
  className: string
): void {
  evidence.urgent.push(...warnOfUncomparedReads(all, className))
  const telling = all.filter(({ result }) => result.compared !== undefined)
  const [first] = telling
  if (first === undefined)
    evidence.unchecked.push(`the data of ${className}, because no rehearsal has compared anything`)
  for (const [what, results] of Map.groupBy(telling, ({ result }) => nameCheck(result))) {
    const [{ peer, result }, ...others] = results as [PeerRehearsal, ...PeerRehearsal[]]
    const more = others.length > 0 ? `, and one on ${formatCount(others.length, 'more peer')}` : ''
    evidence.checked.push(`${what} on ${peerArgument(status, peer.peer)} (${result.compared})${more}`)
  }
  for (const one of first === undefined ? all : telling) {
    // Only one host has a copy of the database, so a gap of another host says nothing about that host.
    const isLesser = first?.result.hasDatabase === true && one !== first
    const where = isLesser ? `on ${peerArgument(status, one.peer.peer)}, ` : ''
    evidence.unchecked.push(
      ...listGaps(one).map((gap) => where + gap.replace(/^responses,/, `responses of ${className},`))
    )
  }
  const changing = all.find(({ result }) => result.changes?.length)
  if (changing !== undefined) {
    evidence.urgent.push(...all.flatMap(({ result }) => result.changes ?? []).map((one) => `changed: ${one}`))
    evidence.notes.push(`see examples: ${formatCommand(upstart`findings ${peerArgument(status, changing.peer.peer)}`)}`)
  }
  for (const one of all)
    evidence.notes.push(...listFindings(one).map(({ text }) => `accepted: ${text}`), ...one.result.notes)
}
