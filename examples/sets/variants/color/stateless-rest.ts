/** A past adapter whose methods are stateless if they make only one delegate call. The caller's peer may run them. */
import PastIntSet from '../../v2/past-int-set.ts'

export default class StatelessRest extends PastIntSet {
  static override methods = {
    insert: 'mutator',
    delete: { kind: 'mutator', stateless: true },
    contains: { kind: 'observer', stateless: true }
  } as never
}
