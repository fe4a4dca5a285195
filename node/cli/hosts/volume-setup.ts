/** What the `host` commands do about the directories that `allow` permits as volumes (SPEC Y62). */

import { Refusal } from '../../../src/errors.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import { listWritable } from '../../../src/upgrade/application/volumes.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import type { RequestedSettings } from '../../platform/hosts/host-settings.ts'
import type { HostState, RemoteHost } from '../../platform/hosts/remote-host.ts'
import {
  arrangeUnit,
  chooseWritablePath,
  inspectVolume,
  type RemoteVolume
} from '../../platform/hosts/remote-volumes.ts'

type NamedHost = { name: string; remote: RemoteHost }

const SAME_ID =
  'a file server such as NFS needs the same user id on all hosts (docs/tasks/application-storage.md#store-uploads)'

/** Arranges the hosts of one command, and compares each of them with the first. */
export class VolumeSetup {
  readonly #given: readonly string[]
  readonly #changesAllow: boolean
  readonly #notes: string[]
  #first: { name: string; account: string | undefined } | undefined

  constructor(settings: RequestedSettings, notes: string[]) {
    this.#given = listWritable(settings.given.allow ?? [])
    this.#changesAllow = settings.has('allow')
    this.#notes = notes
  }

  /** @throws Refusal HostNotPrepared if a directory on the command line cannot be a volume there */
  async check({ name, remote }: NamedHost): Promise<void> {
    for (const directory of this.#given) {
      const { fault } = await inspectVolume(remote.ssh, directory)
      if (fault !== undefined)
        throw new Refusal('HostNotPrepared', `nothing was changed, because ${directory} on ${name} ${fault.cause}`, {
          fix: fault.fix
        })
    }
  }

  /**
   * A directory that the peer has already is left alone unless the command names it, because its mount may be down now.
   * @param state has the new settings
   */
  async arrange({ name, remote }: NamedHost, state: HostState, isNew: boolean): Promise<void> {
    const allowed = listWritable(state.configuration!.allow)
    const examined: RemoteVolume[] = []
    for (const directory of isNew ? allowed : this.#given) examined.push(await inspectVolume(remote.ssh, directory))
    if (examined.length === 0 && !this.#changesAllow) return
    for (const volume of examined) this.#notes.push(...this.#describe(name, volume))
    const usable = examined.filter(({ fault }) => fault === undefined)
    if (await arrangeUnit(remote.ssh, allowed, usable)) state.needsRestart = true
  }

  #describe(name: string, volume: RemoteVolume): string[] {
    const { directory, fault, isWritable, account, mounts } = volume
    if (fault !== undefined) return [`${directory} on ${name} ${fault.cause}; ${fault.fix}. Then allow it again`]
    this.#first ??= { name, account }
    const notes: string[] = []
    if (mounts.length === 0)
      notes.push(
        `${directory} is on the root disk of ${name}; if the hosts are to share it and ${name} is not their file server, mount it first, and allow it again`
      )
    if (mounts.length > 0 && this.#first.account !== account)
      notes.push(
        `upstart-peer is user ${account} on ${name} and user ${this.#first.account} on ${this.#first.name}, but ${SAME_ID}`
      )
    else if (!isWritable)
      notes.push(
        `the peer on ${name} cannot write to ${directory}; if it is the right directory and no other host uses it yet, run "${quoteWords(['chown', '-R', 'upstart-peer:', directory])}" there`
      )
    const { path, mayHang } = chooseWritablePath(volume)
    if (mayHang)
      notes.push(
        `systemd cannot start the peer on ${name} while ${path} hangs; mount it below /mnt or /srv to avoid that`
      )
    return notes
  }
}

/** Returns a clause if the new host of a peer has a worse directory than the old one. */
export function compareVolumes(before: RemoteVolume, after: RemoteVolume): string | undefined {
  const { directory, fault } = after
  if (before.fault !== undefined) return undefined
  if (fault !== undefined) return `the volume ${directory} ${fault.cause}`
  const [was = '/', now = '/'] = [before, after].map(({ mounts }) => mounts.at(-1)?.point)
  if (!isWithin(now, was)) return `${was} is not mounted`
  if (before.isWritable && !after.isWritable) {
    const ids =
      before.account === after.account ? '' : ` as user ${after.account}; it was user ${before.account}, and ${SAME_ID}`
    return `the peer cannot write to ${directory}${ids}`
  }
  return undefined
}

export async function findMissingVolumes(from: NamedHost, to: NamedHost, allow: readonly string[]): Promise<string[]> {
  const lacks: (string | undefined)[] = []
  for (const directory of listWritable(allow))
    lacks.push(
      compareVolumes(await inspectVolume(from.remote.ssh, directory), await inspectVolume(to.remote.ssh, directory))
    )
  return lacks.filter((one) => one !== undefined)
}
