/** Checks that the files and specification rules which pages, comments and tests refer to exist. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '../..')
const TREES = ['src', 'node', 'sim', 'scripts', 'test', 'examples', 'docs']
const tracked = execFileSync('git', ['ls-files', '-z'], { cwd: ROOT, encoding: 'utf8' }).split('\0').filter(Boolean)
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

describe('references', () => {
  it('every repository path in a page or a comment exists, and so does every page that a message mentions', () => {
    const path = new RegExp(`(?<![\\w./@-])(?:${TREES.join('|')})/[\\w@.+*/-]*[\\w*/]`, 'g')
    const texts = tracked.filter(
      (file) =>
        existsSync(join(ROOT, file)) &&
        /\.md$|^(src|node|sim|scripts|test\/rigs)\/.*\.ts$|^scripts\/deploy\/[^/]+$/.test(file)
    )
    const wrong = texts.flatMap((file) => {
      const text = read(file)
      const comments = /\/\*\*?[\s\S]*?\*\/|^\s*(?:\/\/|#).*$|(?<![\w./@-])docs\/[\w/-]+\.md/gm
      const spoken = file.endsWith('.md') ? text : (text.match(comments) ?? []).join('\n')
      return [...new Set(spoken.match(path))]
        .filter(
          (name) =>
            !/\*|\/object$|\b[A-Z]+(\.|$)/.test(name) &&
            !existsSync(join(ROOT, name)) &&
            !existsSync(join(ROOT, `${name}.ts`))
        )
        .map((name) => `${file}: ${name}`)
    })
    assert.deepEqual(wrong, [])
  })

  it('a file that a comment names exists', () => {
    const names = new Set(tracked.flatMap((file) => file.split('/').map((_, at, all) => all.slice(at).join('/'))))
    const products = ['Node.js', 'Next.js']
    const comment = /\/\*\*?[\s\S]*?\*\/|(?<=^|\s)\/\/ .*$/gm
    // Match only the extensions of sources and pages. A name such as `./past.ts` refers to a user's module.
    const name = /(?<![\w@.*/:$-])\w[\w./-]*\.(?:tsx?|js|md)\b(?![\w/])/g
    const wrong = tracked
      .filter((file) => /\.(tsx?|js)$/.test(file) && existsSync(join(ROOT, file)))
      .flatMap((file) =>
        [...new Set((read(file).match(comment) ?? []).join('\n').match(name))]
          .filter((one) => !names.has(one) && !products.includes(one))
          .map((one) => `${file}: ${one}`)
      )
    assert.deepEqual(wrong, [])
  })

  it('a rule that is cited is defined once in the specification', () => {
    const defined = globSync('docs/internals/rules/*.md', { cwd: ROOT }).flatMap((page) =>
      [...read(page).matchAll(/^(?:### |- \*\*)([A-Z]\d+)\b/gm)].map(([, rule]) => rule!)
    )
    assert.deepEqual(
      defined.filter((rule, at) => defined.indexOf(rule) !== at),
      [],
      'defined twice'
    )
    // A rule's number in a string or an attribute, such as 'A1', "M64,260" or the seat 'A1, free', is data and not a citation.
    const cited = /(?<![\w-])([A-Z]\d{1,3})(?=[):;. ]|,\s(?![a-z]+')|$)/gm
    const wrong = tracked
      .filter((file) => /\.(ts|tsx|md)$/.test(file) && existsSync(join(ROOT, file)))
      .flatMap((file) =>
        [...new Set([...read(file).matchAll(cited)].map(([, rule]) => rule!))]
          .filter((rule) => !defined.includes(rule))
          .map((rule) => `${file}: ${rule}`)
      )
    assert.deepEqual(wrong, [])
  })
})
