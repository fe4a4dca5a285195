import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { listRuntimeSettings } from '../../../../node/peer/processes/runtime-settings.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const NEEDED = [
  'R/ldpaths',
  'ldap/ldap.conf',
  'maven/m2.conf',
  'nginx/fastcgi_params',
  'odbcinst.ini',
  'php.d',
  'php/8.2/cli/php.ini',
  'php/8.2/fpm/conf.d/pdo.ini'
]
const OF_OTHERS = [
  'php/8.2/fpm/pool.d/www.conf',
  'ldap/slapd.conf',
  'odbc.ini',
  'php-fpm.d',
  'phpmyadmin/conf.d',
  'nginx/conf.d',
  'maven/settings.xml'
]
const PROTECTED = ['php/8.2/fpm/php.ini', 'php/8.2/fpm/conf.d/licence.ini']

describe('the settings of runtimes in a sandbox', () => {
  it('H9 include neither the settings of other services nor files that the host protects', () => {
    using stack = new DisposableStack()
    const etc = stack.adopt(mkdtempSync(join(tmpdir(), 'upstart-etc-')), removeDirectory)
    for (const path of [...NEEDED, ...OF_OTHERS, ...PROTECTED]) {
      mkdirSync(dirname(join(etc, path)), { recursive: true })
      writeFileSync(join(etc, path), '')
    }
    execFileSync('chmod', ['-R', 'a+rX', etc])
    for (const path of PROTECTED) chmodSync(join(etc, path), 0o640)
    symlinkSync('missing', join(etc, 'fonts'))
    const listed = listRuntimeSettings(etc).map((path) => relative(etc, path))
    assert.deepEqual(listed.sort(), NEEDED)
  })
})
