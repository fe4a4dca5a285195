/** Stores entries without a group, for testing how different versions read and write them. */

import { atTime } from '../../../../node/library/replicated/ballot.ts'
import type { Form } from '../../../../node/library/replicated/form.ts'
import type { Change, Register } from '../../../../node/library/replicated/register.ts'
import { type StoredEntry, Values } from '../../../../node/library/replicated/values.ts'

/** The time between calls. It is long, so that an entry remembers only a few calls. */
const STEP_MS = 600_000

export class OneMember {
  readonly entries = new Map<string, StoredEntry>()
  #changes = 0
  /** The entries are deliberately not copied, which exposes code that modifies them in place. */
  readonly #register = {
    read: async (key: string) => this.entries.get(key) ?? null,
    change: async (key: string, change: Change<StoredEntry, unknown>) => {
      const { entry, result } = change(this.entries.get(key) ?? null, atTime(this.#changes * STEP_MS))
      if (entry !== undefined) this.entries.set(key, entry)
      return result
    }
  } as unknown as Register<StoredEntry>

  /** @param Code the `Values` class of the release that packed the version */
  read(form: Form, key: string, Code = Values): Promise<any> {
    return new Code(this.#register, form).read(key)
  }

  async change(form: Form, key: string, change: (found: any) => unknown, Code = Values): Promise<void> {
    await new Code(this.#register, form).change(`${++this.#changes}`, key, (found) => [change(found), null])
  }
}
