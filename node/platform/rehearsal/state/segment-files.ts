/**
 * Judges the numbered files of log-structured stores such as LevelDB, RocksDB and Bleve. A store merges and replaces them whenever it
 * likes, so a missing one is no loss. Their numbers only rise, unless the store has been deleted and has begun again.
 */
import { dirname, join } from 'node:path'

const SEGMENT = /(?:^|\/)(?:(?:MANIFEST|OPTIONS)-(\d{6,})|([\da-f]{6,})\.(?:ldb|sst|vlog|log|zap))$/

/** A date, as in `20270108.log`, begins with another digit. */
function readSegmentNumber(file: string): number | undefined {
  const [, ofManifest, digits = ofManifest] = SEGMENT.exec(file) ?? []
  return digits?.startsWith('0') ? Number.parseInt(digits, 16) : undefined
}

/** People number their own logs too, so such a name counts only next to the file that points to a store's manifest. */
export function isSegment(file: string, files: ReadonlyMap<string, unknown>): boolean {
  if (readSegmentNumber(file) === undefined) return false
  return !file.endsWith('.log') || files.has(join(dirname(file), 'CURRENT'))
}

function findNewest(segments: readonly string[]): Map<string, string> {
  const ascending = segments.toSorted((a, b) => readSegmentNumber(a)! - readSegmentNumber(b)!)
  return new Map(ascending.map((file) => [dirname(file), file]))
}

/** Returns the newest file of each store that has gone back. A store may have moved to a new directory. */
export function listLostStores(before: readonly string[], after: readonly string[]): string[] {
  const was = findNewest(before)
  const now = [...findNewest(after)]
  const isContinued = (directory: string, newest: string): boolean =>
    now
      .filter(([other]) => other === directory || !was.has(other))
      .some(([, file]) => readSegmentNumber(file)! >= readSegmentNumber(newest)!)
  return [...was].flatMap(([directory, newest]) => (isContinued(directory, newest) ? [] : newest))
}
