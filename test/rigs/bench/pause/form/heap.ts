import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/heap.ts'

export default class Heap extends Former {
  static form = nextForm(Former, {
    'entry/': {
      from: (old: object, last?: { added: number }) => ({ ...old, added: last?.added ?? 1 }),
      to: ({ added: _, ...old }: { added: number }) => old
    }
  })
}
