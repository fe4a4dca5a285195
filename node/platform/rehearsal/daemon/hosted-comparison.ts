/** Connects the comparison of a real migration (SPEC L55) to the running peer: its states, its code, and the limits of its host. */

import { dirname } from 'node:path'
import { DEFAULT_REHEARSAL_LIMIT_MS } from '../../../../src/upgrade/bundle-facts.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'
import { openMask } from '../../../peer/processes/process-secrets.ts'
import { RealComparison } from '../real-comparison.ts'
import type { RehearsingPeer } from './hosted-rehearsal.ts'
import { neededBytes } from './needed-space.ts'
import { describeReport, describeUnrehearsed, type Rehearsed } from './results.ts'

export interface ComparisonOrder {
  object: string
  /** The hash of the entry that is being installed. */
  entry: string
  /** The attempt that holds the migrated data. */
  attempt: number
  settings: RehearsalSettings
  /** A new directory for the copies. The caller deletes it. */
  directory: string
  signal: AbortSignal
}

export async function compareHosted(peer: RehearsingPeer, order: ComparisonOrder): Promise<Rehearsed> {
  const { core, loop, host, objects, sandbox } = peer
  const { object, entry, attempt, settings, directory } = order
  const { release, limitMs = DEFAULT_REHEARSAL_LIMIT_MS } = settings
  if (release === undefined) throw new Error('the version is not a release from a service file')
  if (host.warmInspection === undefined) throw new Error('this host cannot inspect states')
  const signal = AbortSignal.any([order.signal, AbortSignal.timeout(Math.ceil(limitMs))])
  const { version } = core.log.get(entry)!
  const current = core.objects.get(object)!.state.current!
  const codeOf = (hash: string, number: number) =>
    commandVersion(core.log.schemaOf(hash), object, number, (sha256) => loop.bundles.codeOf(sha256))
  const versions = await Promise.all([codeOf(entry, version), codeOf(current.entry, current.version)])
  makeDirectories(directory)
  await using comparison = new RealComparison({
    host: { warmInspection: host.warmInspection.bind(host) },
    states: { before: objects.directoryOf(object, current.attempt), after: objects.directoryOf(object, attempt) },
    work: directory,
    declared: { ...settings, release },
    code: [...new Set(versions.map(({ module }) => dirname(module)))],
    reserveBytes: neededBytes(0)
  })
  const report = await comparison.compare({ signal })
  // An example quotes a row, which may hold a secret.
  const files = versions.flatMap(({ needs }) => needs?.files ?? [])
  const mask = openMask({ files }, readDescription(versions[0].module)?.program?.environment?.file)
  const findings = report.findings.map((one) => ({ ...one, examples: one.examples.map(mask) }))
  const skipped = [...report.skipped, describeUnrehearsed(sandbox.bwrap !== null)]
  // This scope keeps other peers from taking the result for a full rehearsal and skipping their own.
  const subject = { object, version, scope: 'conversions', mustCompareData: true, isRelease: true, limitMs } as const
  return describeReport(subject, { ...report, findings, skipped }, [])
}
