/** Reads from the signed versions what the services of one peer need from its host (SPEC C67). */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DESCRIPTION_FILE } from '../../../src/upgrade/application/application-description.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { openRemoteBundle } from '../../authoring/application/remote-bundle.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { findNeededPrograms } from '../../base/os/shell-line.ts'
import { programIn, serverIn } from '../../peer/bundles/packed-program.ts'
import type { RemoteUpgrade } from '../../peer/bundles/remote-upgrade.ts'
import { commandWords } from '../../platform/servers/sandbox/hook.ts'
import type { WantedSecrets } from '../applications/secrets/secrets-host.ts'
import { FleetCode } from '../authoring/fleet-code.ts'
import type { Steps } from '../fleet/steps.ts'

export interface ServiceNeeds {
  object: string
  /** The files and directories that it reads, including its secrets. */
  files: readonly string[]
  /** The programs that its commands name. A class has none. */
  programs: readonly string[]
  secrets?: WantedSecrets | undefined
  /** Its own value of PATH. */
  path?: string | undefined
}

type CommandNeeds = Omit<ServiceNeeds, 'object' | 'files'>

const listPrograms = (commands: readonly (readonly string[] | undefined)[]): string[] =>
  commands.flatMap((words) => (words === undefined ? [] : findNeededPrograms(words).map(({ name }) => name)))

function readServer(module: string): CommandNeeds {
  const { command, ready, environment, variables } = serverIn(module).recipe
  return { programs: listPrograms([command, ready].map(commandWords)), secrets: environment, path: variables?.['PATH'] }
}

function readProgram(module: string): CommandNeeds {
  const { command, health, environment, application } = programIn(module)?.program ?? {}
  const workers = Object.values(application?.workers ?? {}).map((one) => one.command)
  const programs = listPrograms([command, health, application?.migrate, application?.migrateOnce, ...workers])
  if (application?.node !== undefined) programs.push(application.node.path)
  return { programs, secrets: environment, path: application?.variables?.['PATH'] }
}

/** Downloads only the modules, which are parsed and never run. */
async function readCommands(remote: RemoteUpgrade, upgrade: ClassUpgrade): Promise<CommandNeeds> {
  const { isClass, server } = decodeVersion(upgrade)
  if (isClass) return { programs: [] }
  const bundle = openRemoteBundle(remote)
  return await withScratchDirectory('needs', async (directory) => {
    for (const [name, range] of await bundle.listFiles()) {
      const file = join(directory, name)
      const isModule = /\.m?js$/.test(name) || name.endsWith(DESCRIPTION_FILE)
      if (!isModule || !isWithin(file, directory)) continue
      await mkdir(dirname(file), { recursive: true })
      await writeFile(file, await bundle.read(range))
    }
    return (server === undefined ? readProgram : readServer)(join(directory, upgrade.object))
  })
}

/**
 * Returns undefined if the queried peer does not know that peer, or one of its versions.
 * @param addresses the peers to ask, in this order
 */
export function readServiceNeeds(steps: Steps, id: string, addresses: string[]): Promise<ServiceNeeds[] | undefined> {
  return steps.connected(addresses, async (connection) => {
    const status = await connection.status()
    const trust = await connection.trust()
    const objects = status.peers.find(({ peer }) => peer === id)?.objects
    if (objects === undefined) return undefined
    await using code = new FleetCode(steps.connect, { root: steps.options.root, peer: addresses }, status)
    const needs: ServiceNeeds[] = []
    for (const [object, { version }] of Object.entries(objects).filter(([, one]) => one.version > 0)) {
      const logged = status.log.find((one) => one.version === version)
      const name = logged?.classes.find((one) => one.object === object)?.name
      if (name === undefined) return undefined
      const { envelope } = await connection.upgrade(logged!.hash)
      trust.openEntry(envelope.bytes)
      const upgrade = envelope.content.classes.find(({ to }) => to === name)!
      // A server under its own unit stays on the old host.
      if (decodeVersion(upgrade).unit !== undefined) continue
      needs.push({ object, files: upgrade.needs?.files ?? [], ...(await readCommands(code.open(envelope), upgrade)) })
    }
    return needs
  })
}
