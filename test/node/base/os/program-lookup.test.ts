/** Finding out before a start whether a command can run (SPEC X2). */
import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { explainUnrunnable, isCreatable } from '../../../../node/base/os/program-lookup.ts'
import { findNeededPrograms } from '../../../../node/base/os/shell-line.ts'
import { Place } from '../../peer/processes/fixture.ts'

describe('the interpreter of a program (SPEC X2)', () => {
  let place: Place
  beforeEach(() => {
    place = new Place()
  })
  afterEach(() => place.remove())
  const write = (name: string, text: string | Buffer) =>
    writeFileSync(join(place.directory, name), text, { mode: 0o755 })
  const explain = (name: string, path = '/usr/bin:/bin') => explainUnrunnable(name, place.directory, path)

  for (const [line, expected] of [
    ['#!/bin/sh', undefined],
    ['#! /bin/sh -e ', undefined],
    ['echo no interpreter\r', undefined],
    ['#!/usr/bin/env sh', undefined],
    ['#!/usr/bin/env -S sh -e', undefined],
    ['#!/usr/bin/env -S PATH=/opt absent', undefined],
    ['#!/bin/cat -u\r', undefined],
    ['#!/bin/sh\r', /CRLF/],
    ['#!/bin/sh -e\r', /CRLF/],
    ['#!/usr/bin/env sh\r', /CRLF/],
    ['#!/opt/absent -x', /interpreter \/opt\/absent,/],
    ['#!/usr/bin/env absent', /interpreter absent,/],
    ['#!/usr/bin/env -S absent -x', /interpreter absent,/]
  ] as const)
    it(`X2 ${JSON.stringify(line)} is ${expected === undefined ? 'accepted' : 'refused'}`, () => {
      write('script', `${line}\n`)
      if (expected === undefined) assert.equal(explain('./script'), undefined)
      else assert.match(explain('./script') ?? '', expected)
    })

  it('X2 the search of PATH passes over a script that cannot start', () => {
    mkdirSync(join(place.directory, 'bin'))
    write('bin/sh', '#!/opt/absent\n')
    assert.equal(explain('sh', 'bin:/bin'), undefined)
    assert.match(explain('sh', 'bin') ?? '', /\/opt\/absent/)
  })

  it('X2 a binary for another C library is refused', function () {
    const binary = readFileSync('/bin/sh')
    const at = binary.subarray(0, 4096).indexOf('/ld-')
    if (at < 0) this.skip() // lacks: a shell with a dynamic loader
    binary.write('/no-', at)
    write('binary', binary)
    assert.match(explain('./binary') ?? '', /interpreter \S*\/no-/)
  })
})

describe('the programs of a shell line (SPEC X2)', () => {
  for (const [line, expected] of [
    ['A=1 B="x y" exec ./etcd --name $(cat name) 2>&1', ['./etcd']],
    [`curl -s 'http://a/?b&c' | grep -q "x;y"`, ['curl', 'grep']],
    ['rm -f pid &&\n  exec "/opt/my db" > log', ['rm', '/opt/my db']],
    ['optional; real # comment; other\n', ['real']],
    ['helper & exec real', ['real']],
    ['real &', []],
    ['echo a; true', []],
    ['first || second', []],
    ['test -e flag && tool', []],
    ['test -e flag && exit 0; tool', []],
    ['command -v tool && tool', []],
    ['cd bin && ./one && two', ['two']],
    ['PATH=/opt/bin tool | /bin/cat', ['/bin/cat']],
    ['export PATH=/opt/bin; tool', []],
    ['. ./settings && tool', []],
    ['$TOOL run', []],
    ['./bin/db-*', []],
    ['if a; then b; fi', []],
    ['f() { a; }; f', []],
    ['cat <<END\ntext\nEND', []],
    ['tool "$(echo ")")" || true', []],
    ['tool "unfinished', []]
  ] as const)
    it(`X2 ${JSON.stringify(line)} needs ${expected.join(' and ') || 'no known program'}`, () => {
      assert.deepEqual(
        findNeededPrograms(['/bin/sh', '-c', line]).map(({ name }) => name),
        ['/bin/sh', ...expected]
      )
    })
})

describe('a missing program that a service may still create (SPEC X2)', () => {
  const { execPath } = process
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync('/tmp/lookup-')
  })
  afterEach(() => {
    process.execPath = execPath
    rmdirSync(directory)
  })

  it('X2 it is in the working directory or in /tmp', () => {
    const paths = ['venv/bin/python', `${directory}/venv/bin/python`, '/opt/absent', '/tmp/../opt/absent']
    assert.deepEqual(paths.map(isCreatable), [true, true, false, false])
  })

  it('X2 it is not next to a Node.js that is installed under /tmp', () => {
    process.execPath = join(directory, 'node')
    assert.equal(isCreatable(join(directory, 'absent')), false)
  })

  it('X2 it is not below a directory that the service cannot write to', () => {
    chmodSync(directory, 0o555)
    // Permissions do not bind root.
    assert.equal(isCreatable(join(directory, 'bin/absent')), process.getuid!() === 0)
  })
})
