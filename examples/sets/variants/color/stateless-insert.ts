/** A past adapter that declares `insert` stateless, although the method makes two delegate calls. */
import PastIntSet from '../../v2/past-int-set.ts'

export default class StatelessInsert extends PastIntSet {
  static override methods = { ...PastIntSet.methods, insert: { kind: 'mutator', stateless: true } } as never
}
