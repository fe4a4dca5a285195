/** Checks that an index links to every page of the manual, that no link is broken, and that the embedding example runs. */
import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { removeDirectory } from '../harness/removal.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { blocksOf, readPage } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')

interface Link {
  /** The target's path relative to the repository. */
  to: string
  anchor: string | undefined
}

/** Returns a page's links to files in the repository. Code is ignored. */
function linksOf(page: string): Link[] {
  const text = readFileSync(join(ROOT, page), 'utf8').replaceAll(/^```[\s\S]*?^```$|`[^`\n]+`/gm, '')
  return [...text.matchAll(/\]\((?!https?:)([^)#\s]*)(?:#([^)\s]*))?\)/g)].map(([, path, anchor]) => ({
    to: path === '' ? page : relative(ROOT, resolve(ROOT, dirname(page), path!)),
    anchor
  }))
}

/** Returns the anchors of a page's headings, as GitHub generates them. */
const anchorsOf = (page: string): string[] =>
  [...readFileSync(join(ROOT, page), 'utf8').matchAll(/^#+ (.+)$/gm)].map(([, title]) =>
    title!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}\- ]/gu, '')
      .replaceAll(' ', '-')
  )

describe('the manual', function () {
  this.timeout(60_000)
  const pages = globSync(['README.md', 'CONTRIBUTING.md', 'SECURITY.md', 'docs/**/*.md'], { cwd: ROOT })

  it('has no broken links', () => {
    const wrong = pages.flatMap((page) =>
      linksOf(page)
        .filter(
          ({ to, anchor }) => !existsSync(join(ROOT, to)) || (anchor !== undefined && !anchorsOf(to).includes(anchor))
        )
        .map(({ to, anchor }) => `${page}: ${to}#${anchor}`)
    )
    assert.deepEqual(wrong, [])
  })

  it('the README or an index links to every page', () => {
    const indexes = ['README.md', 'docs/README.md', 'docs/internals/specification.md']
    const reached = new Set(indexes.flatMap(linksOf).map(({ to }) => to))
    assert.deepEqual(
      pages.filter((page) => page !== 'README.md' && !reached.has(page)),
      []
    )
  })

  it('the guides need no export, no background job and no peer id, except for the one that starts peers by hand', () => {
    for (const page of pages.filter((one) => one.startsWith('docs/guides/') && one !== 'docs/guides/by-hand.md'))
      assert.doesNotMatch(readPage(page), /^(\$| {3}) (export |.* &$|.*(peer-id|\/p2p\/))/m, page)
  })

  it('the embedding example runs', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-embedding-'))
    try {
      const upstart = async (line: string): Promise<void> => {
        const { code, error } = await inProcess(directory, line.split(' '), 'upstart')
        assert.equal(code, 0, error)
      }
      await upstart('keygen me')
      await upstart('root new --open --root me.pub --sign me')
      const blocks = blocksOf(readPage('docs/tasks/classes.md'))
      const here = pathToFileURL(join(ROOT, 'node/index.ts')).href
      await mkdir(join(directory, 'v1'))
      for (const name of ['v1/seats.ts', 'v1/door.ts', 'v1/upgrade.ts', 'embedding.ts']) {
        const block = blocks.find(({ text }) => text.startsWith(`// ${name}\n`))
        await writeFile(join(directory, name), block!.text.replace('upstart-peer/node', here))
      }
      await upstart('pack v1 --root root.json --sign me -o v1.upgrade')
      const { sell } = await import(join(directory, 'embedding.ts'))
      const file = join(directory, 'v1.upgrade')
      assert.equal(await sell(join(directory, 'root.json'), join(directory, 'data'), file), 'ann')
    } finally {
      removeDirectory(directory)
    }
  })
})
