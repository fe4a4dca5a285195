/**
 * PermFS on an AclFS. A rich list has no mode, so getMode must be refused. setMode would destroy such a list, so it is
 * refused as a policy. `upstart check` reports that this second refusal can be dropped.
 */
import { adapterOf, CallError, type SimulationContext } from 'upstart-peer'
import { checkedMode, listOf, type Mode, modeOf } from '../rights.ts'
import PermFS from '../v1/perm-fs.ts'
import type AclFS from './acl-fs.ts'

const forwards = ['create', 'write', 'remove', 'setOwner', 'read', 'list', 'getOwner'] as const

export default class PastPermFS extends adapterOf(PermFS, { forwards, stateless: [...forwards, 'getMode'] }) {
  declare readonly context: SimulationContext<typeof AclFS>

  /** It is not stateless, because it calls its delegate twice. */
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
