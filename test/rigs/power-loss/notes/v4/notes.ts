import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/notes.ts'

export default class Notes extends Former {
  static form = nextForm(Former, {
    'note/': {
      from: (old: object, last?: { added: number }) => ({ ...old, added: last?.added ?? 1 }),
      to: ({ added: _, ...old }: { added: number }) => old
    }
  })
}
