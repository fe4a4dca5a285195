/**
 * The program that `host patch` and its timers run on a host, as root. Its arguments are a step, that step's options, and the
 * packages that recipes name. The peer and its agent never run it.
 */
import { parseArgs } from 'node:util'
import { errorMessage } from '../../../../src/error-codes.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { readBoot } from '../../../base/os/reboot-need.ts'
import { findLockHolder, PackagesLocked } from '../../servers/root-agent/package-lock.ts'
import { APT_LOCKS } from './apt-updates.ts'
import { describeLockWait, LOCK_WAIT_MS, openLocalSystem } from './local-host.ts'
import { PatchFiles } from './patch-files.ts'
import { download, hasWork, type PatchProgress, patch, survey } from './patch-steps.ts'

const FLAG = { type: 'boolean', default: false } as const
const OPTIONS = {
  refresh: FLAG,
  reboot: FLAG,
  security: FLAG,
  /** The survey or the download belongs to a real run, so the host remembers its result. */
  record: FLAG,
  /** If apt is locked, the step reports the holder of the lock, and the caller does the waiting. */
  'report-lock': FLAG,
  /** The peer has found that the last patch has failed. */
  resume: FLAG,
  /** A service is down, and a managed unit has failed. */
  'start-failed': FLAG,
  unattended: FLAG
}
const BRIEF_LOCK_WAIT_MS = 2_000

const print = (result: object): void => void process.stdout.write(JSON.stringify(result))

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({ options: OPTIONS, allowPositionals: true })
  const [step, ...owned] = positionals
  const system = openLocalSystem({
    lockWaitMs: values['report-lock'] ? BRIEF_LOCK_WAIT_MS : LOCK_WAIT_MS,
    onLocked: (holder) => void process.stderr.write(`${describeLockWait(holder)}\n`)
  })
  const host = { system, boot: readBoot(), owned, isSecurity: values.security }
  if (step === 'patch') {
    const { reboot: mayReboot, resume: isResumed, 'start-failed': startsFailed, unattended: isUnattended } = values
    // The file belongs to the job of the operator's command.
    const report = (progress: PatchProgress): void =>
      isUnattended ? undefined : writeAtomically('progress.json', JSON.stringify(progress))
    const isInTurn = process.env['UPSTART_TURN'] !== undefined
    return await patch(host, { mayReboot, isResumed, startsFailed, isUnattended, isInTurn }, report)
  }
  if (step !== 'survey' && step !== 'download')
    throw new Error(`this release of upstart-peer does not know the step ${step}`)
  const files = values.record ? new PatchFiles() : undefined
  try {
    if (step === 'download') return await download(host).then(() => print({}))
    const found = await survey(host, values.refresh)
    files?.noteCheck(hasWork(found, values.reboot) ? 'due' : 'current')
    print(found)
  } catch (error) {
    if (error instanceof PackagesLocked && values['report-lock'])
      return print({ lockHolder: findLockHolder(system, APT_LOCKS) ?? 'another program' })
    files?.noteCheck(error as Error)
    throw error
  }
}

try {
  await main()
} catch (error) {
  process.stderr.write(`${errorMessage(error)}\n`)
  process.exitCode = 1
}
