/** SPEC Z18: the files behind a symlink in the data are imported, or the adoption is refused. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listSpared, replacesSymlink, surveySources } from '../../../../node/platform/adoption/outward-symlinks.ts'
import { writeFiles } from '../../library/program/application-fixture.ts'

describe('Z18: symlinks in the data of a service', () => {
  let root: string
  const source = (path: string, name: string) => ({ path: join(root, path), name })
  const link = (target: string, path: string) => symlinkSync(target, join(root, 'old/storage', path))
  const survey = (more: { path: string; name: string }[] = [], keptSymlinks: string[] = []) =>
    surveySources({ sources: [source('old/storage', 'storage'), ...more], keptSymlinks })

  beforeEach(() => {
    root = realpathSync(mkdtempSync(join(tmpdir(), 'upstart-symlinks-')))
    writeFiles(root, { 'old/storage/a/b': '', 'old/media/c': '', 'disk/uploads/cat.png': '' })
  })
  afterEach(() => rmSync(root, { recursive: true, force: true }))

  it('those that stay inside the data, or lead to no files, need no decision', () => {
    link('a/', 'relative')
    link('..', 'a/up')
    link(join(root, 'old/storage/a/b'), 'absolute')
    link('../media/c', 'sibling')
    link('/dev/stdout', 'log')
    link(join(root, 'missing'), 'broken')
    link('loop', 'loop')
    assert.deepEqual(survey([source('old/media', 'media')]), [])
  })

  for (const target of ['disk/uploads', 'disk/uploads/cat.png'])
    for (const isRelative of [false, true])
      it(`${isRelative ? 'a relative' : 'an absolute'} one to ${target} is refused until it is imported or kept`, () => {
        link(join(isRelative ? '../../..' : root, target), 'a/x')
        assert.throws(survey, {
          name: 'Usage',
          fix: new RegExp(`add --from ${root}/${target}=storage/a/x; .* add --keep-symlink storage/a/x$`)
        })
        assert.deepEqual(survey([source(target, 'storage/a/x')]), [])
        assert.match(survey([], ['storage/a/x']).join(), /storage\/a\/x stays a symlink/)
      })

  it('a symlink among imported files is refused too', () => {
    link(join(root, 'disk/uploads'), 'uploads')
    symlinkSync(join(root, 'old/media'), join(root, 'disk/uploads/more'))
    assert.throws(() => survey([source('disk/uploads', 'storage/uploads')]), { fix: /=storage\/uploads\/more;/ })
  })

  it('a relative one is refused if its target gets another name, and no second copy is advised', () => {
    link('../media/c', 'sibling')
    assert.throws(() => survey([source('old/media', 'renamed')]), { fix: /^replace each symlink/ })
  })

  it('one whose name is not UTF-8 is found', function () {
    if (process.platform !== 'linux') this.skip() // lacks: such names
    symlinkSync(join(root, 'disk'), Buffer.from(`${root}/old/storage/caf\xe9`, 'latin1'))
    assert.throws(survey, /storage\/caf\\xe9/)
  })

  it('a FIFO is announced', () => {
    execFileSync('mkfifo', [join(root, 'old/storage/pipe')])
    assert.match(survey().join(), /not copied: .*storage\/pipe$/)
  })

  it('a source replaces only the symlink that leads to it', () => {
    link(join(root, 'disk/uploads'), 'uploads')
    const outer = source('old/storage', 'storage')
    const replaces = (path: string, name: string) => replacesSymlink(source(path, name), outer)
    assert.equal(replaces('disk/uploads', 'storage/uploads'), true)
    assert.equal(replaces('disk/uploads', 'storage/a'), false)
    assert.equal(replaces('old/media', 'storage/uploads'), false)
    const sources = [outer, source('disk/uploads', 'storage/uploads')]
    assert.deepEqual([...listSpared(root, ['storage', 'storage/uploads'], { sources })], [join(outer.path, 'uploads')])
  })

  it('--keep-symlink neither announces nor withholds from an undo what is no symlink', () => {
    assert.deepEqual(survey([], ['storage/a']), [])
    writeFiles(root, { 'state/storage/a/b': 'written', 'state/storage/replaced': 'written' })
    symlinkSync('/volume', join(root, 'state/storage/redirected'))
    const keptSymlinks = ['storage/a', 'storage/replaced', 'storage/redirected']
    const copied = { sources: [source('old/storage', 'storage')], keptSymlinks }
    assert.deepEqual([...listSpared(join(root, 'state'), ['storage'], copied)], [join(root, 'old/storage/redirected')])
  })
})
