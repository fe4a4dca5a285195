/**
 * The program that `host patch` runs on a host, as root over the operator's ssh. Its arguments are a step, that step's
 * options, and the packages that recipes name. The peer and its agent never run it.
 */
import { spawnSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { errorMessage } from '../../src/error-codes.ts'
import { ENVIRONMENT, HOST } from '../agent/system.ts'
import { writeAtomically } from '../files/whole-file.ts'
import { readBoot } from '../os/reboot-need.ts'
import { download, patch, survey } from './patch-steps.ts'

const LOCK_WAIT_MS = 600_000

function perform([program, ...args]: readonly string[]): boolean {
  const { status, error } = spawnSync(program!, args, { cwd: '/', env: ENVIRONMENT, stdio: ['ignore', 2, 2] })
  if (error !== undefined) throw error
  return status === 0
}

try {
  const options = { refresh: { type: 'boolean' }, reboot: { type: 'boolean' } } as const
  const { values, positionals } = parseArgs({ options, allowPositionals: true })
  const [step, ...owned] = positionals
  const host = { system: { ...HOST, perform, lockWaitMs: LOCK_WAIT_MS }, boot: readBoot(), owned }
  if (step === 'survey') process.stdout.write(JSON.stringify(await survey(host, values.refresh === true)))
  else if (step === 'download') await download(host)
  else if (step === 'patch')
    await patch(host, values.reboot === true, (progress) => writeAtomically('progress.json', JSON.stringify(progress)))
  else throw new Error(`this release of upstart-peer does not know the step ${step}`)
} catch (error) {
  process.stderr.write(`${errorMessage(error)}\n`)
  process.exitCode = 1
}
