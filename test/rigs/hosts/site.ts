/** Where the peers of a trial run: Debian hosts, containers or pods. */

import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Member } from '../../harness/audit.ts'
import type { Image } from './image.ts'

/** In `services` and `packages` there is one host, whose peer adopts what runs there. `production`, `maintenance`, `units` and `incidents` are of hosts, too. */
export const PLACES = [
  'hosts',
  'production',
  'applications',
  'database',
  'redmine',
  'volumes',
  'maintenance',
  'units',
  'recipes',
  'galera',
  'zookeeper',
  'locked',
  'patroni',
  'systemd',
  'update',
  'live-update',
  'old-fleets',
  'incidents',
  'guide',
  'manual',
  'patches',
  'timers',
  'virtual',
  'migration',
  'containers',
  'pods',
  'services',
  'packages',
  'simulator'
] as const
export type Place = (typeof PLACES)[number]

/** The scenarios that start with plain Debian hosts, and create their own fleet. */
export const BARE_PLACES: readonly Place[] = [
  'production',
  'applications',
  'database',
  'redmine',
  'volumes',
  'maintenance',
  'units',
  'recipes',
  'galera',
  'zookeeper',
  'locked',
  'patroni',
  'systemd',
  'update',
  'live-update',
  'old-fleets',
  'packages',
  'guide',
  'manual',
  'patches',
  'timers',
  'virtual',
  'migration'
]

/** What a trial is to do. */
export interface Order {
  on: Place
  peers: number
  /** Written before the upgrade. */
  keys: number
  json: boolean
  /** Whether the hosts keep running after the run. */
  keep: boolean
  /** The path of a host archive that has already been built. */
  archive: string | undefined
  image: Image
}

export interface SiteInit {
  peers: number
  /** Its own, for disks and logs. */
  directory: string
  image: Image
  /** Path of the fleet's root.json. */
  root: string
  /** In a private fleet: resolves to the path of a ticket for this peer. */
  admit?(peer: string): Promise<string>
  say(line: string): void
}

export interface Site {
  /** Starts a peer in each place, the first one alone, as the page says. */
  start(): Promise<Member[]>
  /** Ends a place with all that runs there, and starts it again. Resolves when its peer may be asked. */
  restart(at: number): Promise<void>
  /** What else is to hold once all have upgraded. @throws Error with what does not */
  check?(): Promise<void>
  /** What the peers logged last. */
  logs(): Promise<string>
}

export const GROUP = 'shop'
/** Documentation addresses (RFC 5737), which lead nowhere; this one is the operator's. */
export const OPERATOR = '203.0.113.254'
export const BRIDGE = 'bridge'
/** Where the commands of the page have a peer listen. */
export const PORT = 4001

export const idIn = (text: string): string => {
  const [found] = /12D3\w+/.exec(text) ?? []
  if (found === undefined) throw new Error(`there is no peer id in this output: ${text}`)
  return found
}

interface Section {
  title: string
  commands: string[]
}

/** Returns the sections of a page, each with its indented commands outside of fenced blocks. A command continues after a backslash. */
function sectionsOf(path: string): Section[] {
  return readFileSync(path, 'utf8')
    .replaceAll(/^```.*?^```$/gms, '')
    .split(/^#{2,} /m)
    .map((section) => {
      const code = [...section.matchAll(/^ {4}(.+)$/gm)].map(([, line]) => line!).join('\n')
      const commands = code.replaceAll(/ *\\\n */g, ' ').split('\n')
      return { title: section.split('\n', 1)[0]!, commands: commands.filter((line) => line !== '') }
    })
}

/**
 * Returns the commands that the manual shows under a heading.
 * @param values replacements for the words in capitals
 * @throws Error unless exactly one section with that title has commands
 */
export function commandsUnder(title: string, values: Readonly<Record<string, string>> = {}): string[] {
  const sections = globSync(join(import.meta.dirname, '../../../docs/tasks/*.md'))
    .flatMap(sectionsOf)
    .filter((one) => one.title === title && one.commands.length > 0)
  if (sections.length !== 1) throw new Error(`the manual has ${sections.length} sections "${title}" with commands`)
  const { commands } = sections[0]!
  return commands.map((line) => line.replaceAll(/\b[A-Z]{2,}\b/g, (word) => values[word] ?? word))
}
