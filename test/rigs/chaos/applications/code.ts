/** Writes the files by which the commits of an application differ, in the ways that an incremental installer could get wrong. */
import { chmodSync, rmSync, symlinkSync } from 'node:fs'
import type { Repository } from '../../../harness/repository.ts'

/** Each of these makes an application count as large (SPEC Y43). */
const BALLAST_BYTES = 8 * 2 ** 20
const MANY_FILES = 500
const CHANGING_FILES = 12

/** One path is in turn a file, a directory and a symlink. */
function writeShifting(repository: Repository, edition: number): void {
  if (edition % 3 === 0) symlinkSync('tool', repository.path('own/shifting'))
  else repository.write({ [edition % 3 === 1 ? 'own/shifting' : 'own/shifting/inner']: 'shifting' })
}

export function writeCode(repository: Repository, edition: number, isLarge: boolean): void {
  rmSync(repository.path('own'), { recursive: true, force: true })
  repository.write({
    [`own/${edition}/empty`]: '',
    'own/tool': '#!/bin/sh\n',
    // The peer removes such files if the application has written them.
    'own/example.pid': '4194303\n',
    'own/example.log': `log ${edition}`,
    // The server regenerates this page, as Next.js does.
    '.next/page.html': `page ${edition}`
  })
  chmodSync(repository.path('own/tool'), edition % 2 === 0 ? 0o755 : 0o644)
  writeShifting(repository, edition)
  // These files keep their size, and each one disappears and returns to earlier contents at its own pace.
  for (let file = 1; file <= CHANGING_FILES; file++) {
    const state = Math.floor((edition + file) / (1 + (file % 4))) % 3
    if (state > 0) repository.write({ [`own/changing/${file}`]: `state ${state}` })
  }
  if (!isLarge) return
  repository.write({ ballast: Buffer.alloc(BALLAST_BYTES).fill(Math.floor(edition / 3), BALLAST_BYTES - 1) })
  if (edition > 1) return
  for (let file = 0; file < MANY_FILES; file++) repository.write({ [`library/${file % 10}/${file}`]: `file ${file}` })
}
