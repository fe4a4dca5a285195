/** Tells the operator of `host add` or `host replace` which secrets the hosts still need (SPEC C68). */
import { toRefusal } from '../../../src/errors.ts'
import { formatRemedy } from '../../../src/remedy.ts'
import { isPlacedElsewhere } from '../../../src/wait-kinds.ts'
import { adviseSending, findSecretsFile } from '../../peer/status/remedies/secrets-remedies.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { probe } from '../../platform/hosts/host-probes.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { type HostSetup, remoteOf } from './host-setup.ts'

async function describeMissingSecrets(status: Status, host: FleetHost): Promise<string[]> {
  const peer = peerOfHost(host)
  const objects = status.peers.find((one) => one.peer === peer)?.objects ?? {}
  const newest = new Map(status.log.filter(({ aborted }) => !aborted).map((one) => [one.classes[0]?.object, one]))
  const notes: string[] = []
  for (const { version, classes } of newest.values()) {
    const file = findSecretsFile(status, version)
    if (file === undefined) continue
    const { name, object, removed } = classes[0]!
    if (removed === true || isPlacedElsewhere(objects[object] ?? { version: 0 })) continue
    const [readable] = await probe(remoteOf(host).ssh, [['readable', file]])
    if (readable === undefined)
      notes.push(
        `${host.name} cannot run ${name} without ${file}; ${formatRemedy(adviseSending(status, version, [host.name], null))}`
      )
  }
  return notes
}

/** The hosts have been added, so a failure of this check is only a note too. */
export async function noteMissingSecrets(
  { steps, context, notes }: HostSetup,
  hosts: readonly FleetHost[]
): Promise<void> {
  try {
    // The older hosts come first in the context file. A new one may still lack the upgrade log.
    const status = await steps.connected(context.addresses, (connection) => connection.status())
    for (const host of hosts) notes.push(...(await describeMissingSecrets(status, host)))
  } catch (error) {
    notes.push(`it is not known whether the hosts have their secrets: ${toRefusal(error).problem}`)
  }
}
