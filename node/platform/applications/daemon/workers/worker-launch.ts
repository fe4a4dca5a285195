/** Starts the process of a worker in the directory of the version that serves (SPEC Y39). */

import { NotStarted } from '../../../../base/os/not-started.ts'
import { withPipeFailures } from '../../../../base/os/shell-line.ts'
import type { AttemptDirectories } from '../../../../peer/daemon/objects/attempt-directories.ts'
import type { ProcessPlansInit } from '../../../../peer/daemon/objects/process-plans.ts'
import type { HostedCommand } from '../../../../peer/process-protocol/command.ts'
import { commandVersion } from '../../../../peer/processes/chain-plan.ts'
import type { WorkerLaunch } from './workers.ts'

interface WorkerSite extends Omit<ProcessPlansInit, 'futureSchema'> {
  directories: Pick<AttemptDirectories, 'pathOf'>
}

export async function launchWorker(
  { host, peer, group, schema, bundlePath, outward, replaced, directories }: WorkerSite,
  object: string,
  { name, attempt, version, ...command }: WorkerLaunch
): Promise<HostedCommand> {
  if (host.startCommand === undefined) throw new Error('the host of this peer cannot run workers')
  const replacement = replaced?.()
  if (replacement !== undefined) throw new NotStarted(replacement)
  const known = schema(object, version)
  const title = `worker ${name} ${known.at(object, version)!.className}@${version}`
  const plan = await commandVersion(known, object, version, bundlePath)
  const attemptDirectory = directories.pathOf(object, attempt)
  return await host.startCommand(
    {
      ...plan,
      ...command,
      words: withPipeFailures(command.words),
      role: 'worker',
      name,
      title,
      peer,
      group,
      attemptDirectory
    },
    (message, fields) => outward(object).log(message, { ...fields, worker: name })
  )
}
