/**
 * Tells the core which words of a failing route may be shown outside of this host (SPEC S65). As in the findings of a rehearsal, those
 * are the words that occur in the signed code. Until a word has been looked up, the core hides it.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { EventOf } from '../../../../src/overlay/protocol/events.ts'
import { ANY_ID } from '../../../../src/overlay/protocol/route-window.ts'
import { listWords, maskRoute } from '../../../../src/overlay/rollout/traffic/route-names.ts'
import type { ObjectProcess } from '../../process-protocol/host.ts'
import type { Mask } from '../../processes/secret-mask.ts'
import { maskSegments } from './public-words.ts'

/** Visitors choose the words, so a search is followed by a pause of this many times its duration. */
export const PAUSE_FACTOR = 10
export const FAILED_PAUSE_MS = 60_000

const MASKED_SECRET = /\[secret[^\]]*\]/g

/** A secret counts as an id, so that it is neither stored nor part of what identifies a route to other hosts. */
export function hideSecrets(route: string, mask: Mask): string {
  const pathAt = route.indexOf(' ') + 1
  const path = mask(route.slice(pathAt)).replaceAll(MASKED_SECRET, ANY_ID)
  // The mask withholds the whole path while the secrets file cannot be read.
  return route.slice(0, pathAt) + (path.startsWith('/') ? path : `/${ANY_ID}`)
}

async function checkWords(words: readonly string[], directory: string): Promise<[word: string, shown: string][]> {
  const shown = await maskSegments(words, [directory])
  return words.map((word, at) => [word, shown[at]!])
}

/** Returns the name under which a route of this process may be published. */
export async function showRoute(
  route: string,
  { maskSecrets, codeDirectory }: Pick<ObjectProcess, 'maskSecrets' | 'codeDirectory'>
): Promise<string> {
  const clean = maskSecrets === undefined ? route : hideSecrets(route, maskSecrets)
  return maskRoute(clean, codeDirectory === undefined ? [] : await checkWords(listWords(clean), codeDirectory))
}

export interface WantedWords {
  readonly object: string
  readonly words: readonly string[]
  /** The directory with the code of the running version. */
  readonly directory: string
}

export interface RouteWordsInit {
  findWanted(): WantedWords | undefined
  post(event: EventOf<'route-words'>): void
  onError(error: unknown): void
}

export class RouteWords {
  readonly #init: RouteWordsInit
  #isBusy = false

  constructor(init: RouteWordsInit) {
    this.#init = init
  }

  /** Called when the core has changed. Only one search runs at a time. */
  async lookUp(): Promise<void> {
    const wanted = this.#isBusy ? undefined : this.#init.findWanted()
    if (wanted === undefined) return
    this.#isBusy = true
    await sleep(await this.#search(wanted), undefined, { ref: false })
    this.#isBusy = false
    void this.lookUp()
  }

  /** Returns the length of the pause in milliseconds. */
  async #search({ object, words, directory }: WantedWords): Promise<number> {
    const startedAt = performance.now()
    try {
      this.#init.post({ type: 'route-words', object, words: await checkWords(words, directory) })
      // The core may be unable to take the event for a while, as on a full disk.
      return Math.max(1_000, PAUSE_FACTOR * (performance.now() - startedAt))
    } catch (error) {
      this.#init.onError(error)
      return FAILED_PAUSE_MS
    }
  }
}
