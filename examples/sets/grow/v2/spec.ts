import { defineSpec } from 'upstart-peer/spec'
import { added, GrowSet, IntSet } from '../../models.ts'

/** No GrowSet operation corresponds to a deletion, so the old set may have more elements than the new set. */
export default defineSpec({
  old: GrowSet,
  new: IntSet,
  invariant: (grown, set) => set.every((x) => grown.includes(x)),
  mapping: (grown) => grown,
  shadows: {
    old: { insert: added, delete: (grown, _x) => grown },
    new: { insert: added }
  }
})
