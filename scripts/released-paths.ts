/**
 * Adds the modules to the build that systemd units and remote scripts name by their paths. A host keeps its installed units across
 * updates, and `upstart host` of the previous release runs its scripts on updated hosts, so these paths must stay.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'

/** Maps each released path to the module that implements it. Both are below `node`, and have no extension. */
export const RELEASED_PATHS: Readonly<Record<string, string>> = {
  'agent/main': 'platform/servers/root-agent/main',
  'patching/main': 'platform/hosts/patching/main',
  'cli/local/patch-timer-main': 'cli/on-host/patch-timer-main',
  'daemon/privileged-ports': 'peer/gateway/privileged-ports',
  'library/program/host-variables': 'library/program/host-variables'
}

/** @param directory the build of `node` */
function addReleasedPaths(directory: string): void {
  for (const [released, module] of Object.entries(RELEASED_PATHS)) {
    if (released === module) continue
    const file = join(directory, `${released}.js`)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, `export * from '${relative(dirname(released), module)}.js'\n`)
  }
}

if (import.meta.main) addReleasedPaths(join(import.meta.dirname, '../dist/node'))
