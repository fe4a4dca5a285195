import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { buildSync } from 'esbuild'

const ROOT = join(import.meta.dirname, '..')

/**
 * The layers, lowest first. A folder may import only from folders that come earlier in its list, and `src` imports from no
 * other tree (docs/internals/architecture.md).
 */
const LAYERS = {
  src: [
    'src',
    'src/schedule',
    'src/upgrade',
    'src/statements',
    'src/trust',
    'src/versions',
    'src/spec',
    'src/overlay/protocol',
    'src/overlay/gossip',
    'src/overlay/membership',
    'src/overlay/bundles',
    'src/overlay/rollout',
    'src/overlay',
    'src/overlay/routing'
  ],
  node: [
    'node/base/os',
    'node/base/files',
    'node/base/startup',
    'node/base/encoding',
    'node/base/sqlite',
    'node/base/http',
    'node/base/types',
    'node/library/conversions',
    'node/library/program',
    'node/library/replicated',
    'node/library/forms',
    'node/peer/process-protocol',
    'node/peer/runtime',
    'node/peer/store',
    'node/peer/keys',
    'node/peer/network',
    'node/peer/network/borrowed',
    'node/peer/bundles',
    'node/peer/calls',
    'node/peer/processes',
    'node/peer/attempts',
    'node/peer/config',
    'node/peer/status',
    'node/peer/listeners',
    'node/peer/dashboard',
    'node/peer/dashboard/page',
    'node/peer/gateway',
    'node/peer/daemon',
    'node/platform/applications/sandbox',
    'node/platform/applications/assets',
    'node/platform/applications',
    'node/platform/servers/sandbox',
    'node/platform/servers/root-agent',
    'node/platform/servers',
    'node/platform/hosts/patching',
    'node/platform/hosts/ssh',
    'node/platform/hosts',
    'node/platform/hosts/daemon',
    'node/platform/adoption',
    'node/platform/adoption/daemon',
    'node/platform/backups',
    'node/platform/export',
    'node/platform/rescue',
    'node/platform/rehearsal',
    'node/platform/applications/daemon',
    'node/platform/rehearsal/daemon',
    'node/platform/recovery/state',
    'node/platform/recovery/daemon',
    'node/platform',
    'node/libp2p',
    'node',
    'node/authoring/types',
    'node/authoring/pack',
    'node/authoring/scaffold',
    'node/authoring/application',
    'node/authoring/application/guess',
    'node/authoring/check',
    'node/authoring/rehearse',
    'node/authoring/dev',
    'node/authoring/testing',
    'node/cli'
  ],
  sim: [
    'sim/toy',
    'sim',
    'sim/random',
    'sim/kernel',
    'sim/network',
    'sim/machine',
    'sim/checks',
    'sim/fleet',
    'sim/scenario-file',
    'sim/runs',
    'sim/report',
    'sim/cli',
    'sim/swarm'
  ]
}
/** The subfolders of these folders count as one layer in `LAYERS`, unless they are listed there. */
const GROUPED = [
  ...['src/spec', 'src/upgrade', 'src/overlay/rollout'],
  ...['node/peer/processes', 'node/peer/status', 'node/peer/daemon', 'node/authoring/pack', 'node/cli'],
  ...['node/platform/applications/sandbox', 'node/platform/applications/daemon'],
  ...['node/platform/servers', 'node/platform/rehearsal']
]
function layerOf(file: string): string {
  if (Object.values(LAYERS).flat().includes(dirname(file))) return dirname(file)
  return GROUPED.find((folder) => file.startsWith(`${folder}/`)) ?? dirname(file)
}
const ROLLOUT = 'src/overlay/rollout'
/** The subfolders of `rollout`, lowest first. The files directly in it, which construct the rest, are called `top`. */
const ROLLOUT_LAYERS = [
  'permits',
  'outages',
  'traffic',
  'standing',
  'documents',
  'applications',
  'servers',
  'scheduling',
  'switching',
  'objects',
  'top'
]
/** Every cycle between those subfolders contains one of these upward imports. */
const ROLLOUT_CYCLES: Record<string, string> = {
  'permits → outages': 'A claim to the permit says which kind of repair it is for.',
  'outages → servers': 'A planned stop lasts until the server is ready, and a restart names the members that are done.',
  'outages → objects': 'A turn stops and starts the hosted objects.',
  'outages → top': 'Turns use the permit and the outage through ObjectHost.',
  'traffic → standing': 'Counted failures are evidence for a standing, and a stored halt keeps their alarm alive.',
  'traffic → applications': 'Failures of old code during a run of migrateOnce do not count against that code.',
  'standing → applications': 'The evidence includes the ledgers of releases and runs, and the crashes of workers.',
  'standing → objects': 'The evidence uses the same reach of an abort, and the same steady time, as the objects.',
  'documents → applications': 'A directive about a run is needed until the ledger shows that the run is over.',
  'documents → objects': 'An acceptance is needed only while its version may still be installed.',
  'applications → scheduling': 'Clearing a release uses the soak timer, and runs and smoke tests follow rehearsals.',
  'applications → switching': 'An overlap implements the interface of a switch.',
  'applications → objects': 'The waits and the overlap act for an object, and runs obey its pauses and aborts.',
  'servers → objects': 'A member of a cluster acts for the object that owns it.',
  'servers → top': 'A member reads the other members through ObjectHost.',
  'scheduling → objects': 'A decision reads the state of its object, and the pauses and the schedule of its target.',
  'switching → objects': 'A switch stops and starts the current object that owns it.',
  'switching → top': 'A switch uses the permit and the outage through ObjectHost.',
  'objects → top': 'An object reaches the rest of the peer through ObjectHost.'
}
/** The folders of `node` that contain no daemon code, so that code in any place may use them. */
const SHARED = /^node\/(base|library)\//
/** The code that runs in a hosted process, next to the user's code. */
const SANDBOXED = /^node\/(peer\/(runtime|process-protocol)\/|platform\/(\w+\/sandbox\/|hosted-process\.ts))/
/** The entry point of a tree may import from all of its layers. */
const ENTRY_POINTS = ['src/index.ts']

function imports(file: string): string[] {
  const text = readFileSync(join(ROOT, file), 'utf8')
  return [...text.matchAll(/\b(?:from|import)\s*\(?\s*'(\.[^']+)'/g)].map(([, path]) =>
    normalize(join(dirname(file), path!))
  )
}

/** Returns the files, and everything that they import directly or indirectly. */
function withImported(files: readonly string[]): string[] {
  const found = new Set(files)
  // Strings in tests contain imports of files that do not exist.
  for (const file of found) for (const target of imports(file)) if (existsSync(join(ROOT, target))) found.add(target)
  return [...found]
}

describe('layers', () => {
  for (const [tree, layers] of Object.entries(LAYERS))
    it(`${tree}: folders import downward only`, () => {
      const files = globSync(`${tree}/**/*.{ts,tsx}`, { cwd: ROOT })
      const unplaced = [...new Set(files.map(layerOf))].filter((folder) => !layers.includes(folder))
      assert.deepEqual(unplaced, [], 'a new folder needs its place in this list')
      const upward = files
        .filter((file) => !ENTRY_POINTS.includes(file))
        .flatMap((file) =>
          imports(file)
            .filter((target) => layers.indexOf(layerOf(target)) > layers.indexOf(layerOf(file)))
            .map((target) => `${file} → ${target}`)
        )
      assert.deepEqual(upward, [])
    })

  it('the subfolders of rollout import upward only for a listed reason', () => {
    const partOf = (file: string): string => dirname(file).slice(ROLLOUT.length + 1) || 'top'
    const rankOf = (file: string): number => ROLLOUT_LAYERS.indexOf(partOf(file))
    const files = globSync(`${ROLLOUT}/**/*.ts`, { cwd: ROOT })
    const unplaced = files.filter((file) => rankOf(file) < 0)
    assert.deepEqual(unplaced, [], 'a new folder needs its place in this list')
    const upward = files.flatMap((file) =>
      imports(file)
        .filter((target) => files.includes(target) && rankOf(target) > rankOf(file))
        .map((target) => `${partOf(file)} → ${partOf(target)}`)
    )
    assert.deepEqual([...new Set(upward)].sort(), Object.keys(ROLLOUT_CYCLES).sort())
  })

  for (const [place, own] of [
    ['inside the sandbox', SANDBOXED],
    ['inside bundles', /^node\/library\//]
  ] as const)
    it(`code ${place} imports nothing from the daemon's side`, () => {
      const loaded = withImported(globSync('node/**/*.ts', { cwd: ROOT }).filter((file) => own.test(file)))
      assert.ok(loaded.includes('src/errors.ts'))
      const isAllowed = (file: string) =>
        own.test(file) || SHARED.test(file) || /^src\/(?!overlay\/(?!protocol\/))/.test(file)
      assert.deepEqual(
        loaded.filter((file) => !isAllowed(file)),
        []
      )
    })

  it('the peer names no file of the platform, not even as the path of a process', () => {
    const files = globSync('node/{base,library,peer}/**/*.{ts,tsx}', { cwd: ROOT })
    const found = files.filter((file) => /\.\.\/platform\//.test(readFileSync(join(ROOT, file), 'utf8')))
    assert.deepEqual(found, [])
  })

  it('one file attaches the platform to each kind of process', () => {
    assert.deepEqual(globSync('*.ts', { cwd: join(ROOT, 'node/platform') }).sort(), ['daemon.ts', 'hosted-process.ts'])
  })

  it('the supervisor imports nothing about applications', () => {
    const found = globSync('node/peer/daemon/objects/**/*.ts', { cwd: ROOT }).flatMap((file) =>
      imports(file)
        .filter((target) => target.startsWith('src/upgrade/application/'))
        .map((target) => `${file} → ${target}`)
    )
    assert.deepEqual(found, [])
  })

  it('the tools in scripts import no test', () => {
    const loaded = withImported(globSync('scripts/**/*.ts', { cwd: ROOT }))
    assert.deepEqual(
      loaded.filter((file) => file.startsWith('test/')),
      []
    )
  })

  it('the tests of the core do not load the simulator', () => {
    const loaded = withImported(globSync('test/src/**/*.ts', { cwd: ROOT }))
    assert.ok(loaded.includes('src/overlay/peer.ts'))
    assert.deepEqual(
      loaded.filter((file) => /^(test\/)?sim\//.test(file)),
      []
    )
  })

  for (const [what, files, platform, included] of [
    ['the dashboard', ['node/peer/dashboard/page/page.tsx'], 'browser', '/preact/'],
    [
      'the code that runs a program',
      ['node/library/program/object.ts', 'node/library/program/transform.ts'],
      'node',
      '/host-variables.ts'
    ]
  ] as const)
    it(`${what} does not bundle the schema library`, () => {
      const { metafile } = buildSync({
        entryPoints: files.map((file) => join(ROOT, file)),
        bundle: true,
        platform,
        format: 'esm',
        outdir: 'unused',
        write: false,
        metafile: true
      })
      const inputs = Object.keys(metafile.inputs)
      assert.ok(inputs.some((path) => path.includes(included)))
      assert.deepEqual(
        inputs.filter((path) => path.includes('/zod/')),
        []
      )
    })

  // Its types allow that method, because it imports the types of modules that only peers run.
  it('the dashboard does not call getOrInsert, which many browsers lack', () => {
    const entryPoints = [join(ROOT, 'node/peer/dashboard/page/page.tsx')]
    const { outputFiles } = buildSync({ entryPoints, bundle: true, format: 'esm', write: false })
    assert.deepEqual(outputFiles[0]!.text.match(/.*\.getOrInsert.*/g), null)
  })

  it('the package includes only the parts of the simulator that its command imports', () => {
    const { include, exclude } = JSON.parse(readFileSync(join(ROOT, 'tsconfig.build.json'), 'utf8'))
    const sources = globSync(`{${include.join(',')}}/**/*.ts`, { cwd: ROOT, exclude })
    // The compiler also builds an excluded file if another one imports it.
    const built = withImported(sources)
    assert.ok(built.includes('sim/cli/main.ts'))
    const used = withImported(['sim/cli/main.ts', 'sim/runs/worker.ts'])
    const isForTests = (file: string) => /^sim\/(swarm|toy)\//.test(file) || !used.includes(file)
    assert.deepEqual(built.filter((file) => file.startsWith('sim/')).filter(isForTests), [])
  })

  it('each entry point of the package gets its types', () => {
    const read = (file: string) => JSON.parse(readFileSync(join(ROOT, file), 'utf8'))
    const declared = read('tsconfig.types.json').files.map((file: string) => `./dist/${file}`.replace(/\.ts$/, '.d$&'))
    const exported = Object.values<{ types: string }>(read('package.json').exports).map(({ types }) => types)
    assert.deepEqual(declared.sort(), exported.sort())
  })

  it('there are no import cycles', () => {
    const imported = new Map(
      globSync('{src,node,sim,scripts/src,test/rigs}/**/*.{ts,tsx}', { cwd: ROOT }).map((file) => [file, imports(file)])
    )
    // Repeatedly remove the files that import no remaining file. Only cycles and their importers are left.
    for (let size = Number.POSITIVE_INFINITY; imported.size < size;) {
      size = imported.size
      for (const [file, targets] of imported) if (!targets.some((target) => imported.has(target))) imported.delete(file)
    }
    assert.deepEqual([...imported.keys()], [])
  })
})
