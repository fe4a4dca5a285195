/**
 * The past adapter, which implements PermFS on top of an AclFS. A rich access list has no equivalent mode, so the adapter must
 * reject getMode for a file with a rich list. It also rejects setMode for that file, by choice, because the call would destroy
 * the list. `upstart check` reports that rejecting setMode is not required.
 */
import { adapterOf, CallError, type SimulationContext } from 'upstart-peer'
import { checkedMode, listOf, type Mode, modeOf } from '../rights.ts'
import PermFS from '../v1/perm-fs.ts'
import type AclFS from './acl-fs.ts'

const forwards = ['create', 'write', 'remove', 'setOwner', 'read', 'list', 'getOwner'] as const

export default class PastPermFS extends adapterOf(PermFS, { forwards, stateless: [...forwards, 'getMode'] }) {
  declare readonly context: SimulationContext<typeof AclFS>

  /** This method is not stateless, because it calls the delegate twice. */
  async setMode(path: string, mode: Mode) {
    checkedMode(mode)
    if ((await this.getMode(path)) === null) return false
    return await this.context.delegate.setAcl(path, listOf(mode))
  }
  async getMode(path: string) {
    const list = await this.context.delegate.getAcl(path)
    if (list === null) return null
    const mode = modeOf(list)
    if (mode === null)
      throw new CallError('Disallowed', `no mode says who may use ${path}; ask for its access list at version 2`)
    return mode
  }
}
