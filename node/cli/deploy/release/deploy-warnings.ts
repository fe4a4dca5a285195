/** Finds what is valid in a service file, but will probably not work on the hosts as its author expects (SPEC U35). */
import { Refusal } from '../../../../src/errors.ts'
import { findUnlikeGit, isBareName } from '../../../../src/upgrade/application/application-paths.ts'
import { checkMissingNetwork } from '../../../authoring/application/guess/network-signs.ts'
import { checkNodePins } from '../../../authoring/application/guess/node-pins.ts'
import { Project } from '../../../authoring/application/guess/project.ts'
import type { ReleaseRecord } from '../../../authoring/application/packed-release.ts'
import { readCommitOf } from '../../../authoring/application/release-contents.ts'
import type { ReleaseHistory, ServiceVersion } from '../../../authoring/application/release-history.ts'
import type { ReleaseHosts } from '../../../authoring/application/release-hosts.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { listWorkers, markDirectories, type ServiceFile } from '../../../authoring/application/service-file.ts'
import type { FoundFile } from '../../../authoring/pack/programs/file-trees.ts'
import { findLogged } from '../../../peer/status/report/logged-versions.ts'

/** A release is compared with this many of the latest failed ones. Each comparison downloads a record. */
const COMPARED_FAILURES = 8

/** A peer that does not report its Node.js is taken to have that of this command. */
const listPeerNodes = ({ peers }: ReleaseHosts): string[] => [
  ...new Set(peers.map(({ nodeVersion = process.versions.node }) => nodeVersion))
]

function warnOfNetwork({ settings }: ServiceFile, project: Project): string[] {
  if (settings.needs?.network === true || settings.isOffline === true) return []
  return checkMissingNetwork(project, { ...settings, workers: listWorkers(settings).map(({ command }) => command) })
}

function warnOfPatterns({ settings }: ServiceFile, key: 'scratch' | 'caches'): string[] {
  return (settings[key] ?? []).flatMap((pattern) => {
    const meaning = findUnlikeGit(pattern)
    return meaning === undefined ? [] : `"${pattern}" in "${key}" does not work as in .gitignore: ${meaning}`
  })
}

function warnOfLocalFiles(service: ServiceFile, project: Project): string[] {
  const { dataFiles = [] } = service.settings
  return markDirectories(service)
    .filter((path) => isBareName(path) && !dataFiles.includes(path))
    .filter((path) => project.isIgnored(path))
    .map(
      (path) =>
        `a clone without the file ${path} would deploy it as a directory. Write it as { file: ${path} } in "data"`
    )
}

export function listWarnings(service: ServiceFile, hosts: ReleaseHosts): string[] {
  const { node } = service.settings
  const project = new Project(service.directory)
  return [
    ...checkNodePins(project, node === undefined ? listPeerNodes(hosts) : [String(node.version)]),
    ...warnOfNetwork(service, project),
    ...warnOfPatterns(service, 'scratch'),
    ...warnOfPatterns(service, 'caches'),
    ...warnOfLocalFiles(service, project)
  ]
}

/** Without `node`, the build gets the Node.js of this command, which need not be that of the peers. */
export function describeForeignBuild(
  { settings }: ServiceFile,
  hosts: ReleaseHosts,
  files: readonly FoundFile[]
): string[] {
  if (settings.node !== undefined || settings.build === undefined) return []
  const [own] = process.versions.node.split('.')
  const other = listPeerNodes(hosts).find((version) => !version.startsWith(`${own}.`))
  if (other === undefined || !files.some(({ path }) => path.endsWith('.node'))) return []
  return [
    `the native modules were built with Node.js ${own}, but a host has ${other}. Choose one version with "node" in the service file`
  ]
}

/** A host has only one version at a path, and a rollback runs whatever is there. */
export function describeReplacedNode({ settings: { node } }: ServiceFile, restored: ReleaseRecord['node']): string[] {
  if (node === undefined || node.path !== restored?.path) return []
  if (node.version === restored.version || !node.path.startsWith('/')) return []
  return [
    `a rollback would run code for Node.js ${restored.version} on ${node.version}, unless you first put ${restored.version} back at ${node.path}`
  ]
}

/** Says what has become of a release that has not lasted. It returns undefined for any other version. */
function describeFate(history: ReleaseHistory, one: ServiceVersion): string | undefined {
  if (history.originOf(one) !== one) return undefined
  const { standing, fault } = findLogged(history.fleet.status, one.version) ?? {}
  if (standing === 'faulty') return fault?.cause === 'aborted' ? 'was aborted' : 'has failed'
  if (!history.isTakenBack(one)) return undefined
  const later = history.versions.filter(({ version }) => version > one.version)
  const isUndone = later.some((each) => history.originOf(each).version < one.version)
  return isUndone ? 'was rolled back' : 'was replaced by a correction'
}

/** Peers delete the code of a withdrawn release, even if their records still suggest it. The next release does not need that code. */
async function readContents(history: ReleaseHistory, one: ServiceVersion): Promise<string | undefined> {
  try {
    return (await history.recordOf(one))?.contents
  } catch (error) {
    if (error instanceof Refusal && error.code === 'CodeUnavailable') return undefined
    throw error
  }
}

/** Returns what a release has in common with an earlier one. The description of a deleted release still names its commit. */
async function findLikeness({ history, record }: Release, one: ServiceVersion): Promise<string | undefined> {
  const contents = await readContents(history, one)
  if (contents !== undefined) return contents === record.contents ? 'contents' : undefined
  const earlier = readCommitOf(one.entry.content.description)
  if (earlier === undefined || earlier.hasUncommitted || record.hasUncommitted) return undefined
  return record.commit?.startsWith(earlier.hash) ? 'commit' : undefined
}

export async function warnOfFailedContents(release: Release): Promise<string[]> {
  const { history } = release
  const failed = history.versions.filter((one) => describeFate(history, one) !== undefined)
  for (const one of failed.slice(-COMPARED_FAILURES).toReversed()) {
    const likeness = await findLikeness(release, one)
    if (likeness !== undefined)
      return [`this release has the same ${likeness} as version ${one.version}, which ${describeFate(history, one)}`]
  }
  return []
}

export async function listWarningsAfterBuild(release: Release): Promise<string[]> {
  const { service, hosts, contents, history, restored } = release
  const record = service.settings.node && restored && (await history.recordOf(restored))
  const ofBuild = contents.promotion === undefined ? describeForeignBuild(service, hosts, contents.files) : []
  return [...ofBuild, ...describeReplacedNode(service, record?.node), ...(await warnOfFailedContents(release))]
}
