/**
 * Enforces the project rules that can be checked automatically: the direction of imports, the purity of src/, no
 * swallowed errors, no local paths in tracked files, and exact versions. Each test lists the offenders.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { blank } from './source.ts'

const root = resolve(import.meta.dirname, '..')
const tracked = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard', '-z'], {
  cwd: root,
  encoding: 'utf8'
})
  .split('\0')
  .filter((file) => file !== '' && existsSync(join(root, file)) && statSync(join(root, file)).isFile())

interface Source {
  file: string
  text: string
  /** The text with comments and the contents of strings blanked, line for line. */
  code: string
}

const sources: Source[] = tracked
  .filter((file) => /\.(tsx?|js)$/.test(file))
  .map((file) => {
    const text = readFileSync(join(root, file), 'utf8')
    return { file, text, code: blank(text) }
  })
const under = (...folders: string[]): Source[] =>
  folders.flatMap((folder) => {
    const found = sources.filter(({ file }) => file.startsWith(`${folder}/`))
    assert.ok(found.length > 0, `${folder} has no sources, so a rule would check nothing`)
    return found
  })

const matches = (among: Source[], pattern: RegExp, part: 'code' | 'text' = 'code'): string[] =>
  among.flatMap((source) =>
    source[part].split('\n').flatMap((line, index) => {
      const found = pattern.exec(line)
      return found === null ? [] : [`${source.file}:${index + 1}: ${found[0].trim()}`]
    })
  )

/** Returns the specifiers of static and dynamic imports. `import type` is included, because the rules apply to types too. */
const imports = (text: string): string[] =>
  [
    ...text.matchAll(
      /^\s*(?:import|export)\b[^'"`;]*?\bfrom\s*'([^']+)'|^\s*import\s*'([^']+)'|\bimport\(\s*'([^']+)'\s*\)/gm
    )
  ].map((found) => found[1] ?? found[2] ?? found[3] ?? '')

const packageOf = (specifier: string) =>
  specifier
    .split('/')
    .slice(0, specifier.startsWith('@') ? 2 : 1)
    .join('/')

/** Returns the lines of declarations like `const [a, b] = [x, y]`. A list that is spread or passed on to a method is not one. */
function findPairedDeclarations(code: string): number[] {
  return [...code.matchAll(/\b(?:const|let) \[[^\n]*?\](?::[^=\n]+)? = \[/g)].flatMap(({ index, 0: head }) => {
    let end = index + head.length
    let isSpread = false
    for (let depth = 1; depth > 0; end++) {
      if ('[({'.includes(code[end]!)) depth++
      if ('])}'.includes(code[end]!)) depth--
      if (depth === 1 && code.startsWith('...', end)) isSpread = true
    }
    const isPassedOn = /^\s*[.[]/.test(code.slice(end, end + 80))
    return isSpread || isPassedOn ? [] : [code.slice(0, index).split('\n').length]
  })
}

/** What the sans-IO core may import from outside, and why that is neither I/O, nor a clock, nor entropy. */
const CORE_MAY_IMPORT: Record<string, { by: string; because: string }> = {
  zod: { by: 'src/', because: 'pure validation' },
  yaml: { by: 'src/yaml-reader.ts', because: 'pure parsing' },
  'cbor-x': { by: 'src/', because: 'pure encoding' },
  uint8arrays: { by: 'src/', because: 'pure functions of bytes' },
  '@tufjs/models': { by: 'src/trust/', because: 'verifies signed metadata, synchronously' },
  '@tufjs/canonical-json': { by: 'src/canonical-json.ts', because: 'pure encoding' },
  'fastest-levenshtein': { by: 'src/', because: 'a pure function of two texts' },
  croner: { by: 'src/schedule/', because: 'computes times from a time that is given' },
  'fast-check': { by: 'src/spec/', because: 'draws from a seed that is given' },
  'node:crypto': { by: 'src/', because: 'hashes and verifies signatures; both are functions of their input' },
  'node:async_hooks': { by: 'src/versions/', because: 'carries the mark of a held object through nested calls' }
}

describe('style', () => {
  it('imports point one way: node → src, sim → src, nothing else', () => {
    const allowed: Record<string, string[]> = { src: ['src'], node: ['node', 'src'], sim: ['sim', 'src'] }
    const wrong = under('src', 'node', 'sim').flatMap(({ file, text }) =>
      imports(text)
        .filter((specifier) => specifier.startsWith('.'))
        .map((specifier) => join(dirname(file), specifier))
        .filter((target) => !allowed[file.split('/')[0] ?? '']?.includes(target.split('/')[0] ?? ''))
        .map((target) => `${file} imports ${target}`)
    )
    assert.deepEqual(wrong, [])
  })

  it('src imports nothing that does I/O', () => {
    const wrong = under('src').flatMap(({ file, text }) =>
      imports(text)
        .filter((specifier) => !specifier.startsWith('.'))
        .filter((specifier) => !file.startsWith(CORE_MAY_IMPORT[packageOf(specifier)]?.by ?? 'nothing may'))
        .map((specifier) => `${file} imports ${specifier}`)
    )
    assert.deepEqual(wrong, [])
  })

  it('src has no clock, no entropy, no timer, no environment', () => {
    const impure =
      /\b(Date\.now|new Date\(\)|Math\.random|performance\b|setTimeout|setInterval|setImmediate|queueMicrotask|process\.|console\.|randomBytes|randomUUID|randomInt|getRandomValues)/
    assert.deepEqual(matches(under('src'), impure), [])
  })

  it('the overlay and schedules use no promises', () => {
    assert.deepEqual(matches(under('src/overlay', 'src/schedule'), /\b(async|await|Promise)\b/), [])
  })

  it('only the decoder knows the names of the modules that say what a version is', () => {
    const others = under('src', 'node', 'sim').filter(({ file }) => file !== 'src/upgrade/module-names.ts')
    const withExtension = /\.\(?(object|class|server|transform|undo|from-)[\w|\\+${}-]*\)?\\?\.(js|tar)\b/
    const distinctive = /\.as-|\.upstart-(install|restore|revert|\$)|\.superseding-|\.(forwarding|passing)-past/
    assert.deepEqual([...matches(others, withExtension, 'text'), ...matches(others, distinctive, 'text')], [])
  })

  it('a peer evaluates the decoded schedule of a version, and never the signed one', () => {
    assert.deepEqual(
      matches(under('src/overlay', 'node/peer/daemon', 'node/peer/processes'), /\bupgrade\??\.schedule\b/),
      []
    )
  })

  it('a declaration does not destructure a list that it has just written', () => {
    const offenders = sources
      .filter(({ file }) => !file.startsWith('test/fixtures/'))
      .flatMap(({ file, code }) => findPairedDeclarations(code).map((line) => `${file}:${line}`))
    assert.deepEqual(offenders, [], 'write one declaration on each line')
  })

  it('the search for such declarations finds them, and spares real destructuring', () => {
    const find = (text: string) => findPairedDeclarations(blank(text))
    assert.deepEqual(find('const [a, b] = [x, f(y)]\nlet [c, [d]]: [T, U[]] = [\n  [...x],\n  y\n] as const\n'), [1, 2])
    assert.deepEqual(find('const [a, b] = [x, y].map(f)\nconst [c] = [...set]\nconst [d, e] = [x, y]\n  .sort()\n'), [])
  })

  it('every source of the product begins with a comment that says what it is for', () => {
    const bare = under('src', 'node', 'sim').filter(({ text }) => !/^(\/[*/]|#!)/.test(text))
    assert.deepEqual(
      bare.map(({ file }) => file),
      []
    )
  })

  it('the linter bounds the length of functions', () => {
    const { linter } = JSON.parse(readFileSync(join(root, 'biome.json'), 'utf8'))
    assert.equal(linter.rules.complexity.noExcessiveLinesPerFunction.level, 'error')
    assert.ok(linter.rules.complexity.noExcessiveLinesPerFunction.options.maxLines <= 70)
    assert.deepEqual(
      matches(under('src', 'node', 'sim'), /biome-ignore lint\/complexity\/noExcessiveLines/, 'text'),
      []
    )
  })

  it('every property test is awaited, because it could not fail otherwise', () => {
    assert.deepEqual(matches(under('test'), /^\s*fc\.assert\(/), [])
  })

  it('no error is swallowed', () => {
    const product = under('src', 'node', 'sim', 'scripts', 'test/rigs', 'examples')
    const empty = product.filter(({ code }) => /\bcatch\s*(\([^)]*\))?\s*\{\s*\}/.test(code)).map(({ file }) => file)
    assert.deepEqual(empty, [])
    // A promise whose failure is reported elsewhere may be silenced; the comment above it says by whom.
    const unreported = product.map(({ file, text, code }) => {
      const lines = text.split('\n')
      const reported = (index: number) =>
        /\breported by\b/.test(lines.slice(Math.max(0, index - 2), index + 1).join(' '))
      const rest = code.split('\n').map((line, index) => (reported(index) ? '' : line))
      return { file, text, code: rest.join('\n') }
    })
    assert.deepEqual(matches(unreported, /\.catch\(\s*(\([^)]*\)|\w+)\s*=>\s*(\{\s*\}|undefined|null|void 0)\s*\)/), [])
  })

  it('there are no to-do markers and no skipped or exclusive tests', () => {
    assert.deepEqual(
      matches(
        sources,
        new RegExp(`\\b(${['TO', 'DO'].join('')}|${['FIX', 'ME'].join('')}|${'X'.repeat(3)})\\b`),
        'text'
      ),
      []
    )
    assert.deepEqual(matches(under('test'), /\b(describe|it|context|suite|test)\.(skip|only)\(|\bx(it|describe)\(/), [])
  })

  it('a test skips itself only if the machine lacks something, and says what', () => {
    const unexplained = under('test').flatMap(({ file, text }) =>
      text
        .split('\n')
        .flatMap((line, index) =>
          /\bthis\.skip\(\)/.test(line) && !/\/\/ lacks: \w+/.test(line) ? [`${file}:${index + 1}`] : []
        )
    )
    assert.deepEqual(unexplained, [])
  })

  it('file names are not vague', () => {
    // Operators know the data directory by this name.
    const vague = tracked.filter((file) =>
      /(^|[/-])(manager|helpers?|utils?|data(?!-directory)|info|misc|common)([.-]|\/|$)/i.test(file)
    )
    assert.deepEqual(vague, [])
  })

  it('no tracked file mentions a local path or a registry host', () => {
    const folders = ['home', 'root', 'Users', 'work'].map((folder) => `/${folder}/`)
    const hosts = ['registry.npmjs', 'registry.yarnpkg', 'npmmirror', 'artifactory']
    const pattern = new RegExp(
      `(?<![\\w.)$}-])(${folders.join('|')})|${hosts.map((host) => host.replace('.', '\\.')).join('|')}`
    )
    const offenders = tracked
      .filter((file) => file !== 'test/style.test.ts' && !/\.(sqlite|png|svg|tar|bin)$/.test(file))
      .filter((file) => pattern.test(readFileSync(join(root, file), 'utf8')))
    assert.deepEqual(offenders, [])
  })

  it('the lock file has integrity for every package and download addresses for none', () => {
    const lock = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
      packages: Record<string, { resolved?: string; integrity?: string; link?: boolean }>
    }
    const fetched = Object.entries(lock.packages).filter(
      ([path, one]) => path.includes('node_modules/') && one.link !== true
    )
    assert.ok(fetched.length > 100)
    assert.deepEqual(
      fetched.filter(([, one]) => one.resolved !== undefined).map(([path]) => path),
      []
    )
    assert.deepEqual(
      fetched.filter(([, one]) => one.integrity === undefined).map(([path]) => path),
      []
    )
  })

  it('the lock file has every platform, so that `npm ci` works on all of them', () => {
    const lock = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
      packages: Record<string, { optionalDependencies?: Record<string, string> }>
    }
    const named = Object.values(lock.packages).flatMap((one) => Object.keys(one.optionalDependencies ?? {}))
    const lacking = named.filter(
      (name) => !Object.keys(lock.packages).some((path) => path.endsWith(`node_modules/${name}`))
    )
    assert.ok(named.length > 20)
    assert.deepEqual(lacking, [])
  })

  it('versions are pinned exactly, except for the packages that a libp2p application shares with us', () => {
    // Only a peer's own node uses our Noise and yamux, and it relies on their internals.
    const isShared = (name: string): boolean => /^(libp2p$|@libp2p\/(?!noise$|yamux$)|@multiformats\/)/.test(name)
    for (const file of tracked.filter((one) => /^(examples\/.*|scripts\/.*|)package\.json$/.test(one))) {
      const manifest = JSON.parse(readFileSync(join(root, file), 'utf8')) as Record<
        string,
        Record<string, string> | undefined
      >
      const pins = { ...manifest.dependencies, ...manifest.devDependencies, ...manifest.optionalDependencies }
      const loose = Object.keys(pins).filter((name) => !/^(npm:@?[\w./-]+@)?\d+\.\d+\.\d+(-[\w.]+)?$/.test(pins[name]!))
      assert.deepEqual(loose, Object.keys(manifest.dependencies ?? {}).filter(isShared), file)
    }
  })
})
