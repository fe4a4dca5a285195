/**
 * Packs and unpacks the archives of a frozen release. Hundreds of its bundles contain the same libraries, and so do the programs of
 * its package. Zstandard with a large window stores those once, whereas gzip would store every copy.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { constants, gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'

type Archive = 'package' | 'stored' | 'packed'

/** A window of 128 MiB is the largest that decoders accept by default. */
const WINDOW_LOG = 27

function compress(tar: Uint8Array, fixture: string, archive: Archive): void {
  const params = {
    [constants.ZSTD_c_compressionLevel]: 19,
    [constants.ZSTD_c_windowLog]: WINDOW_LOG,
    [constants.ZSTD_c_enableLongDistanceMatching]: 1
  }
  writeFileSync(join(fixture, `${archive}.tar.zst`), zstdCompressSync(tar, { params }))
}

/** The stored fleets fit into one chunk of this size. Thousands of small chunks would keep the garbage collector busy. */
const STORED_BYTES = 2 ** 29

function decompress(fixture: string, archive: Archive): Buffer {
  const options = archive === 'stored' ? { chunkSize: STORED_BYTES } : {}
  return zstdDecompressSync(readFileSync(join(fixture, `${archive}.tar.zst`)), options)
}

export function packDirectory(directory: string, fixture: string, archive: 'stored' | 'packed'): void {
  // These options make the archive reproducible.
  const tidy = ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '--numeric-owner']
  compress(execFileSync('tar', ['cf', '-', ...tidy, '-C', directory, '.'], { maxBuffer: 2 ** 30 }), fixture, archive)
}

/** @param file the file that `npm pack` has written */
export const packPackage = (file: string, fixture: string): void =>
  compress(gunzipSync(readFileSync(file)), fixture, 'package')

/** @param tarArguments further arguments of `tar`, such as the paths to extract. By default, everything is extracted. */
export function unpackStored(fixture: string, directory: string, tarArguments: readonly string[] = []): void {
  execFileSync('tar', ['xf', '-', '-C', directory, ...tarArguments], { input: decompress(fixture, 'stored') })
}

/** Extracts one file or directory of what a release has packed. */
export function unpackPacked(fixture: string, directory: string, path: string): void {
  execFileSync('tar', ['xf', '-', '-C', directory, `./${path}`], { input: decompress(fixture, 'packed') })
}

/** Creates the subdirectory `package` of the directory. */
export function unpackPackage(fixture: string, directory: string): void {
  execFileSync('tar', ['xf', '-', '-C', directory], { input: decompress(fixture, 'package') })
}

/** Writes the package as a gzipped file, for code that expects the output of `npm pack`. */
export function writePackageFile(fixture: string, file: string): void {
  writeFileSync(file, gzipSync(decompress(fixture, 'package'), { level: constants.Z_BEST_SPEED }))
}
