/** Tells a client how the methods that it calls are declared, which decides whether it may retry them (SPEC N14). */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { Manifest, MethodDeclaration } from '../../../src/upgrade/manifest.ts'
import type { Call } from '../../base/encoding/call.ts'

export interface DeclarationsInit {
  /** Returns the hash of the entry with this version, if the client knows of one. */
  hashOf(version: number): string | undefined
  /** @throws Refusal if no peer sends the entry */
  fetch(hash: string): Promise<Manifest>
}

/** Each entry is fetched next to the first call of its version. After a call has failed, the peer may be gone for a while. */
export class Declarations {
  readonly #init: DeclarationsInit
  readonly #entries = new Map<number, { hash: string; manifest: Promise<Manifest> }>()

  constructor(init: DeclarationsInit) {
    this.#init = init
  }

  prefetch(version: number): void {
    if (this.#entries.has(version)) return
    const hash = this.#init.hashOf(version)
    if (hash === undefined) return
    const manifest = this.#init.fetch(hash)
    // The next call tries again. Only `find` has a caller to report the failure to.
    manifest.catch(() => this.#entries.delete(version))
    this.#entries.set(version, { hash, manifest })
  }

  /** Returns undefined if the entry does not arrive within the call's timeout. */
  async find({ class: className, version, method, timeoutMs }: Call): Promise<MethodDeclaration | undefined> {
    // After a fork, the number may belong to another entry.
    if (this.#entries.get(version)?.hash !== this.#init.hashOf(version)) this.#entries.delete(version)
    this.prefetch(version)
    const late = delay(Math.max(1, timeoutMs), undefined, { ref: false })
    const manifest = await Promise.race([this.#entries.get(version)?.manifest, late]).catch(toRefusal)
    if (manifest instanceof Refusal) return undefined
    return manifest?.classes.find(({ to }) => to === className)?.interface.methods[method]
  }

  /** Resolves when no request needs the connection any more. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#entries.values()].map(({ manifest }) => manifest))
  }
}
