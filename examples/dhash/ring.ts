/** Consistent hashing. Peers and blocks have positions on one ring, and a block belongs on the peers that follow its key. */
import { hash } from 'node:crypto'

export const REPLICAS = 3

/** A block's key is the hash of its contents, so a block never changes, and any replica can serve it. */
export const keyOf = (contents: Uint8Array | string): string => hash('sha256', contents)

/** Orders the members clockwise, beginning at a key. */
export function listSuccessors<Member extends { peer: string }>(members: readonly Member[], key: string): Member[] {
  const byPosition = new Map(members.map((member) => [keyOf(member.peer), member]))
  const ring = [...byPosition.keys()].sort()
  const clockwise = [...ring.filter((position) => position >= key), ...ring.filter((position) => position < key)]
  return clockwise.map((position) => byPosition.get(position)!)
}
