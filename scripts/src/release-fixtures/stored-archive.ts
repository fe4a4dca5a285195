/**
 * Packs and unpacks the data that a frozen release has stored. Hundreds of its bundles contain the same libraries. Zstandard with a
 * large window stores those once, whereas gzip, which the fixtures up to release 0.6.0 use, stores every copy.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'

const ARCHIVE = 'stored.tar.zst'
/** A window of 128 MiB is the largest that decoders accept by default. */
const WINDOW_LOG = 27

export function packStored(directory: string, fixture: string): void {
  // These options make the archive reproducible.
  const tidy = ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '--numeric-owner']
  const archive = execFileSync('tar', ['cf', '-', ...tidy, '-C', directory, '.'], { maxBuffer: 2 ** 30 })
  const params = {
    [constants.ZSTD_c_compressionLevel]: 15,
    [constants.ZSTD_c_windowLog]: WINDOW_LOG,
    [constants.ZSTD_c_enableLongDistanceMatching]: 1
  }
  writeFileSync(join(fixture, ARCHIVE), zstdCompressSync(archive, { params }))
}

export function unpackStored(fixture: string, directory: string): void {
  const gzipped = join(fixture, 'stored.tgz')
  if (existsSync(gzipped)) {
    execFileSync('tar', ['xzf', gzipped, '-C', directory])
    return
  }
  const input = zstdDecompressSync(readFileSync(join(fixture, ARCHIVE)))
  execFileSync('tar', ['xf', '-', '-C', directory], { input })
}
