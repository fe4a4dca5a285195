/** Runs the custom scheduling functions of a peer, one run at a time. `custom-question.ts` decides when each of them is due. */

import { setBounded } from '../../../caches.ts'
import type { UnmeasuredFacts } from '../../../schedule/custom-condition.ts'
import type { CustomAnswer } from '../../../schedule/facts.ts'
import { SmallMap } from '../../../small-map.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { BundleTransfer } from '../../bundles/transfer.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { CustomFacts } from './custom-facts.ts'
import { CustomQuestion } from './custom-question.ts'

const MAX_KEPT = 64

const keyOf = (entry: Entry, object: string, module: string): string => `${entry.hash} ${object} ${module}`

export class CustomSchedules {
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #pieces: BundleTransfer
  readonly #questions = new SmallMap<string, CustomQuestion>()
  /** The question whose run is in progress. The run has the latest number. */
  #pending: CustomQuestion | undefined
  #number = 0

  constructor(context: PeerContext, gossip: Gossip, pieces: BundleTransfer) {
    this.#context = context
    this.#gossip = gossip
    this.#pieces = pieces
  }

  /** Returns the last result, and runs the function again if the result may have changed. */
  opinion(entry: Entry, object: string, module: string, now: number): CustomAnswer {
    const question = this.#open(entry, object, module)
    const facts = this.#canRun(entry) ? question.beginIfDue(now) : undefined
    if (facts !== undefined) this.#run(question, entry, module, facts)
    return question.describe(this.#canRun(entry), now)
  }

  /** Whether the last answers of these functions hold for the present facts. If not, they are run again, and each result wakes the peer. */
  confirm(entry: Entry, object: string, modules: readonly string[], now: number): boolean {
    for (const module of modules) {
      const question = this.#questions.get(keyOf(entry, object, module))
      if (question?.needsConfirmation !== true) continue
      if (this.#pending === undefined) this.#run(question, entry, module, question.beginConfirmation(now))
      return false
    }
    return true
  }

  onAnswer(event: EventOf<'schedule-answer'>, now: number): void {
    if (event.question !== this.#number) return
    this.#pending?.onAnswer(event, now)
    this.#pending = undefined
  }

  #canRun({ manifest }: Entry): boolean {
    if (this.#context.sandboxFault !== undefined) return false
    return this.#pending === undefined && this.#pieces.isReady(manifest.bundle.sha256)
  }

  #run(question: CustomQuestion, { manifest }: Entry, module: string, facts: UnmeasuredFacts): void {
    this.#number += 1
    this.#pending = question
    const bundle = manifest.bundle.sha256
    this.#context.outbox.run({ type: 'ask-schedule', question: this.#number, bundle, module, facts })
  }

  #open(entry: Entry, object: string, module: string): CustomQuestion {
    const key = keyOf(entry, object, module)
    const known = this.#questions.get(key)
    if (known !== undefined) return known
    const question = new CustomQuestion(new CustomFacts(this.#context, this.#gossip, entry, object))
    setBounded(this.#questions, key, question, MAX_KEPT)
    return question
  }
}
