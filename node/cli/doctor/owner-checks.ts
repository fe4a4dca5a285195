/** The `upstart doctor` check for files that the peer cannot use, because root or another user has put them there. */
import { lstatSync, readdirSync, type Stats, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { advise, ITS_HOST, system } from '../../../src/remedy.ts'
import { nameOfUser } from '../../base/os/user-names.ts'
import { PEER_FILES } from '../../peer/store/data-directory.ts'
import { bad, type Finding, poor } from './finding.ts'

/** The search takes about a second for this many files. */
const MAX_FILES = 200_000
const SHOWN = 3
/** The account that the installer creates. */
const ACCOUNT = 'upstart-peer'

/** Returns the account that the peer runs as. Root may have replaced the whole data directory of an installed peer. */
export function findPeerAccount(data: string): Pick<Stats, 'uid' | 'gid'> {
  const own = statSync(data)
  const parent = statSync(dirname(resolve(data)))
  return own.uid === 0 && nameOfUser(parent.uid) === ACCOUNT ? parent : own
}

export function ownerFindings(data: string): Finding[] {
  const { uid, gid } = findPeerAccount(data)
  if (uid === 0) return []
  // The search goes by levels, so that one large directory of uploads does not hide a database.
  const paths = statSync(data).uid === uid ? PEER_FILES.map((name) => join(data, name)) : [data]
  const foreign: [path: string, owner: number][] = []
  let isComplete = true
  for (const path of paths) {
    const stats = unlessCode(() => lstatSync(path), undefined, 'ENOENT', 'ENOTDIR', 'EACCES')
    if (stats === undefined || stats.isSymbolicLink()) continue
    const needed = (stats.isDirectory() ? 0o7 : 0o6) << (stats.gid === gid ? 3 : 0)
    if (stats.uid !== uid && (stats.mode & needed) !== needed) foreign.push([path, stats.uid])
    else if (stats.isDirectory()) {
      const names = unlessCode(() => readdirSync(path), [], 'ENOENT', 'ENOTDIR', 'EACCES')
      if (paths.length + names.length > MAX_FILES) isComplete = false
      else for (const name of names) paths.push(join(path, name))
    }
  }
  const account = nameOfUser(uid)
  if (foreign.length === 0) {
    const search = advise('inspect', 'search all of them', system`find ${data} -not -user ${account}`, ITS_HOST)
    return isComplete ? [] : [poor('not known', `${data} has too many files to check the owner of each`, search)]
  }
  const shown = foreign.slice(0, SHOWN).map(([path, owner]) => `${path} belongs to ${nameOfUser(owner)}`)
  const more = foreign.length > SHOWN ? `, and ${foreign.length - SHOWN} more belong to other users` : ''
  const text = `${shown.join(', ')}${more}, so the peer and its services, which run as ${account}, cannot write there`
  const chown = system`chown -R ${account}:${gid} ${data}/`
  return [bad('owner', text, advise('repair', 'change the owner as root', chown, ITS_HOST))]
}
