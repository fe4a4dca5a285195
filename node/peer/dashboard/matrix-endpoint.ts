/** Computes how each method is served during the newest upgrade, from the interfaces in its signed log entry. */

import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { type MatrixRow, matrixOf } from '../../../src/spec/method-matrix.ts'

export interface ClassMatrix {
  object: string
  from: number
  to: number
  rows: MatrixRow[]
}

export function matrices({ chain, schema }: PeerQueries['log']): ClassMatrix[] {
  const newest = chain.at(-1)
  return (newest?.manifest.classes ?? []).flatMap((upgrade) => {
    const found = schema.find(upgrade.to, newest!.version)
    const before = schema.versions(found?.object ?? '').findLast((one) => one.version < newest!.version)
    if (found === undefined || before === undefined) return []
    const { past, future } = upgrade
    const rows = matrixOf(
      {
        from: before.version,
        to: found.version,
        past,
        future,
        old: { className: before.className, interface: before.upgrade.interface },
        new: { className: found.className, interface: upgrade.interface }
      },
      null
    )
    return [{ object: found.object, from: before.version, to: found.version, rows }]
  })
}
