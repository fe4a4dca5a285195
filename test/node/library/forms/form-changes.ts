/** Row conversions that obey the laws of forms. This file is also included in packed versions, so it must not import anything. */
export type Row = Record<string, any>

/** The last one changes nothing. Each takes the fields that the state has by now. @param name of a new field */
export const CHANGES = [
  (name: string) => ({
    from: (older: Row, last?: Row): Row => ({ ...older, [name]: last?.[name] ?? 'none' }),
    to: ({ [name]: _, ...older }: Row): Row => older
  }),
  () => ({
    from: ({ n, ...others }: Row): Row => ({ ...others, n: Math.round(n * 100) }),
    to: ({ n, ...others }: Row): Row => ({ ...others, n: n / 100 })
  }),
  () => ({
    from: ({ text: _, ...others }: Row): Row => others,
    to: (newer: Row, last?: Row): Row => ({ ...newer, text: last?.['text'] ?? '' })
  }),
  () => ({})
]

export const ADDS_FIELD = 0
export const UNCHANGED = CHANGES.length - 1

type Convert = (value: Row, last?: Row) => Row
type Change = { from?: Convert; to?: Convert }

const inManner =
  (wrap: (convert: Convert) => Convert) =>
  ({ from, to }: Change): Change =>
    from === undefined ? {} : { from: wrap(from), to: wrap(to!) }

function refilled(target: Row, row: Row): Row {
  for (const name of Object.keys(target)) delete target[name]
  return Object.assign(target, row)
}

/** Different ways to implement a conversion, all of which must give the same results. */
export const MANNERS = [
  (change: Change): Change => change,
  // This variant modifies its arguments.
  inManner((convert) => (value, last) => {
    const result = convert(value, last)
    if (last !== undefined) refilled(last, {})
    return refilled(value, result)
  }),
  // This variant returns the same object every time.
  inManner((convert) => {
    const shared = {}
    return (value, last) => refilled(shared, convert(value, last))
  }),
  // This variant reads the clock without using the time, as date libraries do.
  inManner((convert) => (value, last) => (Number.isNaN(Date.now()) ? value : convert(value, last)))
]

/** What a class changes in each row while it starts. Other versions see the first change, and not always the second. @param name as above */
export const CHANGES_AT_START = [
  (row: Row): Row => ({ ...row, n: row['n'] + 1 }),
  (row: Row, name: string): Row => (name in row ? { ...row, [name]: `${row[name]}!` } : row)
]
