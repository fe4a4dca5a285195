/**
 * Implements `findings`, which shows the examples behind the findings of a rehearsal. They are users' data, so the command needs
 * access to the peer's data directory, or the operator key.
 */

import { access } from 'node:fs/promises'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, formatOption, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { rankedFindingSchema } from '../../../src/upgrade/peer-rehearsal.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import { acceptFindings } from '../../peer/status/remedies/remedies.ts'
import { summarizeCounts } from '../../peer/status/report/rehearsal-status.ts'
import { storeFile } from '../../peer/store/data-directory.ts'
import { readFindings } from '../../platform/rehearsal/daemon/findings-socket.ts'
import type { RehearsalDetails } from '../../platform/rehearsal/daemon/results.ts'
import { describeFirstFailure } from '../../platform/rehearsal/report.ts'
import type { Answer } from '../command-output.ts'
import type { Connect, ConnectionOptions } from '../connection.ts'
import type { SigningOptions } from '../options.ts'

export interface FindingsOptions extends Partial<ConnectionOptions>, SigningOptions {
  data?: string
}

const FIX = "specify a peer's data directory, and run the command as root or as the account that the peer runs as"
const NONE = `the peer is not running, or has not rehearsed since it started; "${formatCommand(upstart`status`)}" shows how to repeat a rehearsal that has halted a version`

export const checkDirectory = (data: string): Promise<void> =>
  access(storeFile(data)).catch(unreadable(storeFile(data), FIX))

async function readLocalFindings(data: string | undefined): Promise<RehearsalDetails[]> {
  if (data === undefined)
    throw new Refusal('Usage', 'the command does not specify whose findings to read', {
      fix: `name the host that has rehearsed, as in "${formatCommand(upstart`findings HOST`)}", or pass --data DIR for a peer on this host`
    })
  await checkDirectory(data)
  return await readFindings(data).catch(unreadable(`the findings in ${data}`, FIX))
}

export async function showFindings(
  connect: Connect,
  peer: string | undefined,
  options: FindingsOptions
): Promise<Answer> {
  const rehearsals =
    peer === undefined
      ? await readLocalFindings(options.data)
      : await (await import('../monitoring/remote-findings.ts')).readRemoteFindings(connect, peer, options)
  return {
    json: { rehearsals, remedy: rehearsals.flatMap((one) => remedyFor(one, peer)) },
    text: rehearsals.flatMap((one) => describeDetails(one, peer)).join('\n') || NONE
  }
}

function remedyFor({ object, version, findings, recovery }: RehearsalDetails, host: string | undefined): Remedy {
  if (recovery !== undefined) {
    const { from } = recovery
    const only = recovery.only.flatMap((item) => ['--only', item])
    const command =
      host === undefined
        ? upstart`recover ${object} --host HOST --from ${from} ${only}`
        : upstart`recover ${object} --host ${host} --from ${from} ${only}`
    const repair = option('repair', 'if the values are needed', step('put them back', command))
    const accept = option('accept', 'if they were meant to be cleared', step('accept that', upstart`accept ${version}`))
    return from === '' ? [accept] : [repair, accept]
  }
  const halting = findings.flatMap(({ id, rank, halts }) =>
    halts ? (rankedFindingSchema.safeParse({ id, rank }).data ?? []) : []
  )
  return acceptFindings({ version }, halting, true)
}

function describeDetails(details: RehearsalDetails, host: string | undefined): string[] {
  const { object, version, compared, counts, findings, failures, firstFailure, skipped, ignored } = details
  const indented = (texts: readonly string[]): string[] => texts.map((text) => text.replaceAll(/^/gm, '    '))
  return [
    `${object}, version ${version}: compared ${compared}`,
    ...summarizeCounts(counts).map((line) => `  ${line}`),
    ...(firstFailure ? [`  ${describeFirstFailure(firstFailure)}`, ...indented(firstFailure.output)] : []),
    ...findings.flatMap(({ id, rank, summary, halts, examples }) => [
      `  ${rank === 'unknown' ? 'INCOMPLETE' : halts ? 'FOUND' : 'note'}: ${summary}`,
      ...indented([...(halts && id !== undefined ? [`id: ${id}`] : []), ...examples])
    ]),
    ...failures.flatMap(({ step, reason, output }) => [`  failed (${step}): ${reason}`, ...indented(output)]),
    ...(details.output?.length ? ['  output of the new version:', ...indented(details.output)] : []),
    ...skipped.map((one) => `  not compared: ${one}`),
    ...(ignored.length === 0 ? [] : [`  ignored, because they differ between two runs: ${ignored.join(', ')}`]),
    ...remedyFor(details, host).map((one) => `  ${formatOption(one)}`)
  ]
}
