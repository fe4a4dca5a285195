/** A class that calls whichever provided function its client names, and peers that embed it. */

import { createReadStream } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { type CreatePeerOptions, createPeer, type RunningPeer } from '../../../../node/index.ts'
import { injectFile } from '../../../../node/peer/bundles/injected-file.ts'
import type { UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { CallTarget, Value } from '../../../../src/index.ts'
import type { LiveFleet } from '../../../harness/fleet.ts'

export interface ProbeVersion {
  provided: readonly string[]
  /** Further members of the class. */
  members?: string
  /** Further fields of the class in `upgrade.ts`. */
  fields?: string
}

const formText = (version: number): [imports: string, member: string] =>
  version === 1
    ? ['', '']
    : [
        `import { nextForm } from 'upstart-peer/forms'; import Former from '../probe-${version - 1}/probe.js'`,
        'static form = nextForm(Former, {})'
      ]

const classText = (version: number, members = '', [imports, form] = formText(version)): string => `${imports}
export default class Probe {
  ${form}
  static methods = {
    locked: 'mutator',
    look: 'observer',
    free: { kind: 'mutator', concurrent: true },
    who: { kind: 'observer', concurrent: true },
    relay: { kind: 'observer', concurrent: true },
    repeat: { kind: 'observer', concurrent: true }
  }
  static calls = { Probe: 1 }
  release = ${version}
  constructor(context) { this.context = context }
  locked(name, ...args) { return this.context.provided[name](...args) }
  look(name) { return this.context.provided[name](this.context.caller) }
  free(name, ...args) { return this.context.provided[name](...args) }
  who() { return this.context.caller }
  relay(peer) { return this.context.call('Probe', 'who', [], { to: { peer } }) }
  async repeat(count, name) {
    for (let left = count; left > 0; left--) await (name ? this.context.provided[name]() : this.context.call('Probe', 'who', []))
  }
  ${members}
}`

/** Packs the next version of the class with its rollback. */
export async function packProbe(
  fleet: LiveFleet,
  { provided, members, fields = '' }: ProbeVersion
): Promise<UpgradeFile> {
  const version = fleet.entries.length + 1
  const source = join(fleet.directory, `probe-${version}`)
  const needs = provided.length === 0 ? '' : `needs: { provided: ${JSON.stringify(provided)} },`
  await mkdir(source)
  await writeFile(join(source, 'probe.js'), classText(version, members))
  await writeFile(
    join(source, 'upgrade.ts'),
    `import { defineUpgrade, immediately } from 'upstart-peer'
    export default defineUpgrade({ version: ${version}, description: 'a probe', classes: { Probe: {
      object: './probe.js', schedule: { when: immediately(), constraints: [] }, ${needs} ${fields}
    } } })`
  )
  return await fleet.pack('', source, packWithRollback)
}

export async function startProgram(
  fleet: LiveFleet,
  name: string,
  more: Partial<CreatePeerOptions> = {}
): Promise<RunningPeer> {
  const data = join(fleet.directory, name)
  const listen = ['/ip4/127.0.0.1/tcp/0']
  const peer = await createPeer({ data, name, listen, root: fleet.keys.rootBytes, sandbox: 'none', ...more })
  fleet.peers.push(peer)
  return peer
}

export const injectInto = ({ injection }: RunningPeer, { path }: { path: string }): Promise<string> =>
  injectFile(
    { injection, injectRoot: () => Promise.reject(new Error('no root')) },
    createReadStream(path)[Symbol.asyncIterator]()
  )

export const callProbe = (
  peer: Pick<RunningPeer, 'call'>,
  version: number,
  method: string,
  args: Value[] = [],
  target: CallTarget = {}
): Promise<Value> => peer.call({ class: 'Probe', version, method, args, timeoutMs: 60_000, ...target })

export const probeOn = (peer: RunningPeer) => peer.status().objects['Probe']

export const serves = (peer: RunningPeer, version: number): boolean =>
  probeOn(peer)?.version === version && probeOn(peer)!.serving
