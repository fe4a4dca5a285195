/**
 * Packs and unpacks the two archives of a frozen release. Hundreds of its bundles contain the same libraries, and so do the programs of
 * its package. Zstandard with a large window stores those once, whereas gzip, which the older fixtures use, stores every copy.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { constants, gunzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'

type Archive = 'package' | 'stored'

/** A window of 128 MiB is the largest that decoders accept by default. */
const WINDOW_LOG = 27

function compress(tar: Uint8Array, fixture: string, archive: Archive): void {
  const params = {
    [constants.ZSTD_c_compressionLevel]: 15,
    [constants.ZSTD_c_windowLog]: WINDOW_LOG,
    [constants.ZSTD_c_enableLongDistanceMatching]: 1
  }
  writeFileSync(join(fixture, `${archive}.tar.zst`), zstdCompressSync(tar, { params }))
}

function unpack(fixture: string, archive: Archive, directory: string): void {
  const gzipped = join(fixture, `${archive}.tgz`)
  if (existsSync(gzipped)) {
    execFileSync('tar', ['xzf', gzipped, '-C', directory])
    return
  }
  const input = zstdDecompressSync(readFileSync(join(fixture, `${archive}.tar.zst`)))
  execFileSync('tar', ['xf', '-', '-C', directory], { input })
}

export function packStored(directory: string, fixture: string): void {
  // These options make the archive reproducible.
  const tidy = ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '--numeric-owner']
  compress(execFileSync('tar', ['cf', '-', ...tidy, '-C', directory, '.'], { maxBuffer: 2 ** 30 }), fixture, 'stored')
}

/** @param file the file that `npm pack` has written */
export const packPackage = (file: string, fixture: string): void =>
  compress(gunzipSync(readFileSync(file)), fixture, 'package')

export const unpackStored = (fixture: string, directory: string): void => unpack(fixture, 'stored', directory)

/** Creates the subdirectory `package` of the directory. */
export const unpackPackage = (fixture: string, directory: string): void => unpack(fixture, 'package', directory)
