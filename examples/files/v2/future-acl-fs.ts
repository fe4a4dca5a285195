/**
 * The future adapter, which implements AclFS on top of a PermFS. Until the peer upgrades, its object must be able to respond to
 * getMode@1 for every file. Any correct adapter must therefore reject access lists that have no equivalent mode.
 */
import { adapterOf, CallError, type SimulationContext } from 'upstart-peer'
import { type AccessList, listOf, modeOf } from '../rights.ts'
import type PermFS from '../v1/perm-fs.ts'
import AclFS from './acl-fs.ts'

const forwards = ['create', 'write', 'remove', 'setOwner', 'read', 'list', 'getOwner'] as const

export default class FutureAclFS extends adapterOf(AclFS, { forwards, stateless: [...forwards, 'setAcl', 'getAcl'] }) {
  declare readonly context: SimulationContext<typeof PermFS>

  async setAcl(path: string, list: AccessList) {
    const mode = modeOf(list)
    if (mode !== null) return await this.context.delegate.setMode(path, mode)
    if ((await this.context.delegate.getMode(path)) === null) return false
    throw new CallError(
      'Disallowed',
      'this node still has modes, and no mode says what this list says; try another node, or later'
    )
  }
  async getAcl(path: string) {
    const mode = await this.context.delegate.getMode(path)
    return mode === null ? null : listOf(mode)
  }
}
