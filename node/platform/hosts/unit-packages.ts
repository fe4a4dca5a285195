/** Decides from the output of dpkg and apt which packages make up a unit's server, and which versions a host offers. */

/** What `inspect_unit` in `scripts/deploy/remote.sh` reports. Each list holds the lines of one fact. */
export interface PackageReport {
  /** The status, name, version and source of every installed package. */
  installed: readonly string[]
  /** The package of the unit file, or of the init script from which the unit was generated. */
  owner: readonly string[]
  /** The package of the main process's program. If the unit has no main process, these are the packages of all its programs. */
  runners: readonly string[]
  /** The packages of the programs in the unit that listen on a TCP port. */
  listeners: readonly string[]
  /** The packages of the unversioned shared objects that the unit's processes have mapped. */
  mapped: readonly string[]
  /** The name, the section and the dependencies of each package in the last four lists, separated by semicolons. */
  relations: readonly string[]
}

/** The sections in which Debian keeps language runtimes, their modules, and parts of the system. */
const GENERAL_SECTIONS = new Set('admin utils interpreters java javascript perl php python ruby'.split(' '))

/** Such a package is patched with the host, and not with one server. The section "libs" tells nothing, because Galera is in it. */
const isGeneral = (name: string, section: string): boolean => name.startsWith('lib') || GENERAL_SECTIONS.has(section)

function parseRelations(line: string) {
  const [name = '', section = '', dependencies = ''] = line.split(';')
  const needs = dependencies.split(/[,|]/).map((one) => one.trim().split(/[ :]/)[0]!)
  // Outside of the main archive, a section has a prefix such as "universe/".
  return { name, section: section.replace(/.*\//, ''), needs }
}

/** Returns the installed packages that are built from the same source as the unit's server, a server that it supervises, or a plugin. */
export function findOwnPackages(report: PackageReport): string[] {
  const related = report.relations.map(parseRelations)
  const among = (names: readonly string[]) => related.filter(({ name }) => names.includes(name))
  const [owner] = among(report.owner)
  if (owner === undefined) return []
  // The unit of PostgreSQL belongs to a package that all its major versions depend on. An interpreter does not depend on its users.
  const server = among(report.runners).find(({ needs }) => needs.includes(owner.name)) ?? owner
  // Patroni runs PostgreSQL without depending on it. A program from another section is a tool, like rsync in a state transfer.
  const supervised = among(report.listeners).filter(
    ({ name, section }) => section === server.section && !isGeneral(name, section)
  )
  const servers = [server, ...supervised]
  // An extension of PostgreSQL depends on its server, whereas MariaDB depends on Galera.
  const plugins = among(report.mapped).filter(({ name, section, needs }) =>
    servers.some((one) => needs.includes(one.name) || (one.needs.includes(name) && !isGeneral(name, section)))
  )
  const sourceOf = new Map(report.installed.map((line) => line.split(' ')).map(([, name, , from]) => [name!, from]))
  const sources = new Set([...servers, ...plugins].map(({ name }) => sourceOf.get(name)))
  return [...sourceOf].flatMap(([name, source]) => (sources.has(source) ? [name] : []))
}

/** Returns the version that apt would install of each package, from the output of `apt-cache policy`. */
export const parseCandidates = (policy: string): Map<string, string> =>
  new Map(
    [...policy.matchAll(/^(\S+):\n +Installed: .*\n +Candidate: (\d\S*)$/gm)].map(([, name, one]) => [name!, one!])
  )
