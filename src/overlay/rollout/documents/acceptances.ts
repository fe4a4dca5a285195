/** The documents that `upstart accept --only` signs (SPEC L24). A peer passes one on while its version is rolling out. */
import { Refusal } from '../../../errors.ts'
import { advise, upstart } from '../../../remedy.ts'
import { type Acceptance, MAX_ACCEPTANCES } from '../../../upgrade/peer-rehearsal.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { Annex } from '../../protocol/annex.ts'
import type { Trusted } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { forbidden } from '../objects/target.ts'
import { AnnexDocuments } from './annex-documents.ts'

export class Acceptances extends AnnexDocuments<Acceptance> {
  constructor(context: PeerContext, gossip: Gossip) {
    super('acceptance', context, gossip)
  }

  has(entry: string, id: string): boolean {
    return [...this.byHash.values()].some(({ body }) => body.target === entry && body.ids.includes(id))
  }

  protected verify(trust: Trusted, text: string): Acceptance {
    return trust.openAcceptance(text)
  }

  protected isReader({ takesAcceptances }: Annex): boolean {
    return takesAcceptances === true
  }

  /** Lists the acceptances that may be forwarded, and whose version some known peer has yet to install or to skip. */
  protected listNeeded(): Acceptance[] {
    const { schema } = this.context.log
    const peers = this.listPeers()
    const isRollingOut = (entry: string): boolean =>
      [...schema.lineages].some(([object, versions]) => {
        const version = versions.find((one) => one.entry.hash === entry)?.version ?? 0
        const hasEnded = version === versions.at(-1)!.version && forbidden(this.context, entry) !== undefined
        return !hasEnded && peers.some(({ objects }) => (objects[object]?.version ?? version) < version)
      })
    // A host reports blanked values after it has installed the version, and even after it has left it (L58).
    const faults = this.listOthers().flatMap(({ codeFaults = [] }) => codeFaults)
    const isAwaited = (hash: string): boolean =>
      faults.some(({ entry, isBlanking, hasEnded }) => isBlanking && !hasEnded && hash.startsWith(entry))
    const targets = [...new Set(this.all.map(({ body }) => body.target))]
    const entries = targets.filter((entry) => isRollingOut(entry) || isAwaited(entry))
    return this.all.filter(({ body, isLapsed }) => !isLapsed && entries.includes(body.target))
  }

  /** Drops the oldest acceptance that is no longer needed if the store is full. */
  protected makeRoom({ body }: Acceptance): Refusal | undefined {
    if (this.byHash.size < MAX_ACCEPTANCES) return undefined
    const needed = this.listNeeded()
    const spare = this.all.find((one) => !needed.includes(one))
    if (spare !== undefined) return void this.evict(spare)
    return new Refusal('Oversize', `this peer already holds ${MAX_ACCEPTANCES} acceptances for unfinished versions`, {
      fix: advise(
        'replace',
        'declare the intended changes in a new version, and abort this one',
        upstart`abort ${body.target}`
      )
    })
  }
}
