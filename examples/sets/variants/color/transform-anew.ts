/** A migration that ignores the state of the future adapter. */
import type { TransformContext } from 'upstart-peer'
import transform from '../../v2/transform.ts'

export default (context: TransformContext) => transform({ ...context, future: null })
