import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { withContents } from '../../../../node/authoring/application/file-examination.ts'
import { checkNativeCode } from '../../../../node/authoring/application/native-code.ts'

describe('native code', () => {
  const elf = (machine: number): Buffer => Buffer.from([0x7f, 69, 76, 70, 2, 1, ...Array(12).fill(0), machine, 0])
  const starting = (hex: string): Buffer => Buffer.from(hex.padEnd(40, '0'), 'hex')
  const INTEL = elf(62)
  const ARM = elf(183)
  const MAC = starting('cffaedfe')
  const WINDOWS = starting('4d5a')
  const check = (files: Record<string, Buffer | string>, ...architectures: string[]): void =>
    checkNativeCode(
      Object.entries(files).map(([path, contents]) =>
        withContents({ path, tree: /^(node_modules|packages)(?=\/)/.exec(path)?.[0] ?? null }, Buffer.from(contents))
      ),
      architectures
    )

  it('U31: code for another system or another CPU is refused', () => {
    for (const foreign of [MAC, WINDOWS, ARM])
      assert.throws(() => check({ 'node_modules/a/a.node': foreign, 'node_modules/b/b.node': INTEL }, 'x64'), {
        name: 'Usage',
        message: /runs on Linux x64, .* node_modules\/a\/a.node \(\w/
      })
    assert.throws(() => check({ 'packages/yaml/_yaml.so': INTEL }, 'x64', 'arm64'), { message: /runs on Linux arm64/ })
  })

  it('U31: builds for several platforms, Windows launchers and Java classes are accepted', () => {
    check({ 'node_modules/a/prebuilds/darwin/a.node': MAC, 'node_modules/a/prebuilds/linux-x64/a.node': INTEL }, 'x64')
    check(
      { 'node_modules/@img/sharp-darwin-arm64/a.node': MAC, 'node_modules/@img/sharp-linux-x64/a.node': INTEL },
      'x64'
    )
    check({ 'packages/pip/t64.exe': WINDOWS, 'classes/Main.class': starting('cafebabe00000041') }, 'x64')
  })

  const npm = (name: string, manifest: object, files: Record<string, Buffer> = {}): Record<string, Buffer | string> => {
    const all = Object.entries({ ...files, 'package.json': JSON.stringify(manifest) })
    return Object.fromEntries(all.map(([path, contents]) => [`node_modules/${name}/${path}`, contents]))
  }
  const refuses = (files: Record<string, Buffer | string>): void =>
    assert.throws(() => check(files, 'x64'), { name: 'Usage', message: /native code for another platform/ })

  it("U31: a portable package may have another system's helper, or any file for its tests", () => {
    const helper = { 'vendor/mac.noindex/notifier.app/Contents/MacOS/notifier': MAC }
    check(npm('notifier', {}, { ...helper, 'test/fixtures/a.node': ARM }), 'x64', 'arm64')
    refuses(npm('downloader', { scripts: { postinstall: 'node download.js' } }, helper))
    refuses(npm('only-there', { os: ['darwin'] }, helper))
    refuses(npm('tool', {}, { 'bin/tool': MAC }))
    refuses(npm('addon', {}, { 'prebuilds/darwin-arm64/a.node': MAC, 'prebuilds/win32-x64/a.node': WINDOWS }))
  })

  it('U31: an optional package for another system is accepted, unless Linux needs another one in its place', () => {
    const events = npm('events', { os: ['darwin'] }, { 'events.node': MAC })
    const watcher = npm('watcher', { optionalDependencies: { events: '1' } })
    check({ ...events, ...watcher }, 'x64')
    refuses({ ...events, ...watcher, 'package.json': '{ "dependencies": { "events": "1" } }' })
    refuses({ ...npm('events', {}, { 'build/Release/events.node': MAC }), ...watcher })
    const bundler = {
      ...npm('bundler', { optionalDependencies: { '@b/darwin-arm64': '1', '@b/linux-x64': '1' } }),
      ...npm('@b/darwin-arm64', { os: ['darwin'] }, { 'bin/b': MAC })
    }
    refuses(bundler)
    check({ ...bundler, ...npm('@b/linux-x64', { os: ['linux'] }, { 'bin/b': INTEL }) }, 'x64')
  })

  it('U31: a wheel for any platform is accepted, and one for macOS is refused', () => {
    const wheel = (tag: string) => ({
      'packages/debug/attach.dylib': MAC,
      'packages/debug-1.dist-info/RECORD': `debug/attach.dylib,sha256=${hash('sha256', MAC, 'base64url')},20\n`,
      'packages/debug-1.dist-info/WHEEL': `Wheel-Version: 1.0\nTag: ${tag}\n`
    })
    check(wheel('py3-none-any'), 'x64')
    refuses(wheel('cp311-cp311-macosx_11_0_arm64'))
  })

  it('U31: a gem needs a build for the hosts, which may be in a sibling gem', () => {
    const gem = (name: string, path: string, contents: Buffer) => ({
      [`vendor/specifications/${name}.gemspec`]: '',
      [`vendor/gems/${name}/${path}`]: contents
    })
    const laptop = gem('xml-1.2-arm64-darwin', 'lib/xml.bundle', MAC)
    refuses(laptop)
    refuses(gem('server-6.0', 'lib/http.bundle', MAC))
    check({ ...laptop, ...gem('xml-1.2-x86_64-linux', 'lib/xml.so', INTEL) }, 'x64')
    check(gem('driver-4.1', 'bin/macos/manager', MAC), 'x64')
  })

  it("U31: the application's own programs and libraries may have a build for each platform", () => {
    check({ 'bin/mac/tool': MAC, 'bin/linux/x64/tool': INTEL, 'lib/a.dylib': MAC, 'lib/a.so': INTEL }, 'x64')
    refuses({ 'bin/mac/tool': MAC, 'bin/linux/other': INTEL })
  })

  it('U31: one refusal lists the files for all packages and all CPUs', () => {
    const files = {
      ...Object.fromEntries([...'abcde'].map((name) => [`node_modules/${name}/a.node`, MAC])),
      tool: INTEL
    }
    assert.throws(
      () => check(files, 'x64', 'arm64'),
      ({ message }: Error) => Object.keys(files).every((path) => message.includes(`${path} (`))
    )
  })
})
