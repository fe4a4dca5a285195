import assert from 'node:assert/strict'
import type { Edition } from './applications/author.ts'
import { drawApplicationEpisode } from './applications/episode.ts'
import { JobLedger } from './applications/job-law.ts'
import {
  givenUpByKeptData,
  givenUpByRestore,
  givenUpByRevert,
  type Listing,
  RowLedger,
  type Waiver
} from './applications/row-law.ts'

const editionOf = (number: number, ...tables: string[]): Edition => ({
  number,
  tables,
  format: 0,
  databases: [],
  dropped: []
})
const RESTORED = editionOf(1, 'books')
const UNDONE = editionOf(2, 'books', 'loans')

/** Edition 2 is undone at the time 30, and a host takes the rollback at 45. Edition 3 adds the table again. */
function openLedger(...waivers: Waiver[]): RowLedger {
  const ledger = new RowLedger('Shelf on p1')
  const writes = [
    ['first', 1, 10],
    ['undone', 2, 20],
    ['late', 2, 40],
    ['restored', 1, 50],
    ['again', 3, 60]
  ] as const
  for (const [key, edition, atMs] of writes)
    for (const table of (edition === 1 ? RESTORED : UNDONE).tables) ledger.add({ table, key, edition, atMs })
  for (const waiver of waivers) ledger.waive(waiver)
  return ledger
}
const listOwed = (...waivers: Waiver[]): string[] =>
  openLedger(...waivers)
    .listOwed()
    .map(({ table, key }) => `${table}/${key}`)
const listWaived = (waiver: Waiver): string[] => listOwed().filter((row) => !listOwed(waiver).includes(row))

describe('the law of scripts/chaos --applications', () => {
  const complete: Listing = { edition: 1, format: 2, isWritable: true, rows: listOwed() }
  const judge = (listing: Partial<Listing>, ...irreversible: number[]) =>
    openLedger().judge(openLedger().listOwed(), { ...complete, ...listing }, new Set(irreversible))

  it('one missing row breaks it, and a row that was never acknowledged does not', () => {
    assert.match(judge({ rows: complete.rows.slice(1) })!.text, /Shelf on p1 .* lacks 1 of 8 .* books\/first$/)
    assert.equal(judge({ rows: [...complete.rows, 'books/unknown'] }), undefined)
  })

  it('code that fails on the data breaks it only if a rehearsal had shown that', () => {
    assert.equal(judge({ isWritable: false }, 2)?.kind, 'rows are unusable')
    assert.deepEqual([judge({ isWritable: false }, 3), judge({}, 2)], [undefined, undefined])
  })

  it("a worker's row is owed, and only a kill may cut its job off", () => {
    const judgeJobs = (kills: number[], ...reports: [step: 'begun' | 'done', key: string, atMs: number][]) => {
      const rows = new RowLedger('Shelf on p1')
      const jobs = new JobLedger('Shelf on p1', rows)
      for (const [step, key, atMs] of [...reports, ...reports]) jobs.add({ step, key, atMs, edition: 1 })
      return [jobs.judge(kills)?.kind, rows.listOwed().length]
    }
    assert.deepEqual(judgeJobs([], ['begun', 'a', 1], ['done', 'a', 2], ['begun', 'b', 3]), [undefined, 1])
    assert.deepEqual(judgeJobs([0], ['begun', 'a', 1], ['begun', 'b', 3]), ['a job is cut off', 0])
    assert.deepEqual(judgeJobs([2], ['begun', 'a', 1], ['begun', 'b', 3]), [undefined, 0])
    assert.deepEqual(judgeJobs([], ['begun', 'a', 1], ['begun', 'b', 2], ['done', 'a', 3]), ['two workers overlap', 1])
  })

  it('a restore gives up only the rows between its backup and itself', () => {
    assert.deepEqual(listWaived(givenUpByRestore(15, 30)), ['books/undone', 'loans/undone'])
  })

  it('a reverse migration gives up only the new tables, and only until they are released again', () => {
    assert.deepEqual(listWaived(givenUpByRevert(RESTORED, UNDONE)), ['loans/undone', 'loans/late'])
    assert.deepEqual(listWaived(givenUpByRevert(UNDONE, editionOf(3, 'books', 'loans'))), [])
  })

  it('a return to the kept data gives up only what the undone code has written', () => {
    const undone = ['books/undone', 'loans/undone', 'books/late', 'loans/late']
    assert.deepEqual(listWaived(givenUpByKeptData(RESTORED, UNDONE, 15, 30)), undone)
  })
})

describe('the episodes of scripts/chaos --applications', () => {
  it('a seed always draws the same episode, which survives being saved', () => {
    assert.deepEqual(JSON.parse(JSON.stringify(drawApplicationEpisode(5))), drawApplicationEpisode(5))
  })

  it('thirty seeds draw every kind of step, change, defect and migration', () => {
    const episodes = Array.from({ length: 30 }, (_, seed) => drawApplicationEpisode(seed))
    const steps = episodes.flatMap((one) => one.steps)
    const releases = steps.filter((one) => one.what === 'release')
    const sorted = (values: unknown[]) => [...new Set(values)].sort()
    assert.deepEqual(sorted(steps.map(({ what }) => what)), [
      'backup',
      'damage-code',
      'join',
      'kill-workers',
      'relabel',
      'release',
      'restart',
      'restore',
      'return',
      'stop',
      'undo'
    ])
    assert.deepEqual(sorted(releases.map(({ change }) => change)), ['file', 'format', 'table', 'text'])
    assert.deepEqual(sorted(releases.flatMap(({ defect }) => defect?.kind ?? [])), ['errors', 'fails', 'worker'])
    assert.deepEqual(sorted(episodes.map(({ habits }) => habits.Shelf.migrates)), ['command', 'start', 'with-revert'])
    assert.deepEqual(sorted(episodes.map(({ habits }) => habits.Shelf.isLarge)), [true, undefined])
    assert.deepEqual(sorted(episodes.map(({ habits }) => habits.Shelf.hasVolume)), [true, undefined])
    assert.ok(episodes.some(({ unconfinedHost }) => unconfinedHost !== undefined))
    const outline = steps.map((one) => (one.what === 'undo' && one.restoresData ? 'restore-data' : one.what)).join()
    assert.match(outline, /stop,release,release,return,restore-data/)
  })
})
