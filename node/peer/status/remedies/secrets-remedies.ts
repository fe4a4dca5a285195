/** The advice for a host whose secrets may be missing or outdated (SPEC C68). Peers publish nothing about the contents of the file. */
import { option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { readKind } from '../applications/logged-kind.ts'
import { findLogged } from '../report/logged-versions.ts'
import type { Status } from '../report/status.ts'
import { peerArgument } from './peer-remedies.ts'

type Known = Pick<Status, 'log' | 'peers'>

/** Returns the file that `upstart secrets` writes for a version. That command needs a service file. */
export function findSecretsFile(status: Known, version: number): string | undefined {
  const upgrade = findLogged(status, version)
  return upgrade && readKind(upgrade) && upgrade.secretsFile
}

/** The command names its hosts, so that an outdated file of the operator cannot reach the hosts that work. */
export function adviseSending(status: Known, version: number, names: readonly string[], when: string | null): Remedy {
  if (findSecretsFile(status, version) === undefined) return []
  const { name, object } = findLogged(status, version)!.classes[0]!
  const isAlone = status.log.every(({ classes }) => classes[0]?.object === object)
  const hosts = names.flatMap((one) => ['--host', one])
  return [
    option(
      'repair',
      when,
      step('send the secrets', upstart`secrets FILE ${isAlone ? [] : ['--service', name]} ${hosts}`)
    )
  ]
}

/** Returns undefined unless the path is the secrets file of a release. */
export function adviseOnFile(status: Known, path: string, peer: string | undefined): Remedy | undefined {
  const release = status.log.findLast(({ secretsFile, fromServiceFile }) => fromServiceFile && secretsFile === path)
  return release && adviseSending(status, release.version, peer === undefined ? [] : [peerArgument(status, peer)], null)
}

/** The advice for hosts on which a version fails that works elsewhere. */
export const suspectSecrets = (status: Known, version: number, peers: readonly string[]): Remedy =>
  adviseSending(
    status,
    version,
    peers.map((peer) => peerArgument(status, peer)),
    'if a host has missed a change of the secrets'
  )
