/** Gives equal worlds the same short key. The search builds millions of keys, and formatting each field would dominate its time. */
import assert from 'node:assert/strict'
import type { Host, World } from './world.ts'

/** Returns a function that numbers distinct values, from 0 to below the limit. */
function createNumbering(limit: number): (value: unknown) => number {
  const numbers = new Map<unknown, number>()
  return (value) => {
    const number = numbers.getOrInsert(value, numbers.size)
    assert.ok(number < limit)
    return number
  }
}

const FIELD_VALUES = 64
const numberField = createNumbering(FIELD_VALUES)
/** Each part of a world becomes one character of the key. */
const numberPart = createNumbering(2 ** 16)

/** Returns an integer that differs for any two flat records of the same type. */
function pack<Flat extends object>(record: Flat): number {
  let packed = 0
  for (const field in record) {
    const value = record[field]
    packed = typeof value === 'boolean' ? 2 * packed + Number(value) : FIELD_VALUES * packed + numberField(value)
  }
  assert.ok(Number.isSafeInteger(packed))
  return packed
}

function numberHost({ state, held, reports }: Host): number {
  const packed = pack({ state, held })
  return numberPart(reports.length === 0 ? packed : `${packed} ${reports.map(pack)}`)
}

export function keyOf({ others, versions, hosts }: World): string {
  const ofVersions = versions.map((one) => numberPart(pack(one)))
  // Hosts differ only in their state, so their order does not matter.
  const ofHosts = hosts.map(numberHost).sort((a, b) => a - b)
  return String.fromCharCode(others, versions.length, ...ofVersions, ...ofHosts)
}
