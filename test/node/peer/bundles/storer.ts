/** Stores all pieces of the sample bundle and then unpacks it, printing each step. Tests kill this process between steps. */
import { writeSync } from 'node:fs'
import { openBundles } from '../../../../node/peer/bundles/bundles.ts'
import { sample } from './sample.ts'

const { table, piece } = await sample()
const [, , directory, keepPiecesBytes] = process.argv
const bundles = await openBundles(
  directory!,
  keepPiecesBytes === undefined ? {} : { keepPiecesBytes: Number(keepPiecesBytes) }
)
await Promise.all(
  table.pieces.map(async (_, index) => {
    await bundles.store(table, index, piece(index))
    writeSync(1, `stored ${index}\n`)
  })
)
writeSync(1, 'unpacking\n')
await bundles.unpack(table)
writeSync(1, 'unpacked\n')
await bundles.close()
