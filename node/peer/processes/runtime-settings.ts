/**
 * Selects the files in /etc without which the runtimes below /usr do not work as they do on the host (SPEC H9). Their neighbours
 * often hold the passwords of other services, as php-fpm's pools, nginx's sites and Maven's settings do, so those stay hidden.
 */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'

/** Each segment of a path is a regular expression. */
const PATHS = [
  // These files switch PHP's extensions on, in the layouts of Debian, Fedora and Alpine.
  'php/[0-9.]+/mods-available',
  'php/[0-9.]+/cli|fpm|cgi|embed/php[.]ini|conf[.]d',
  'php[.]ini|php[.]d',
  'php[0-9]+/php[.]ini|conf[.]d',
  // An application's own configuration of nginx includes these files.
  'nginx/mime[.]types|fastcgi[.]conf|(fastcgi|proxy|scgi|uwsgi)_params',
  'python3[.][0-9]+/sitecustomize[.]py',
  'perl/XML',
  'R/ldpaths|Renviron|Makeconf|repositories',
  'maven/m2[.]conf|logging',
  'groovy/groovy-starter[.]conf',
  'mono/config|[0-9.]+',
  'dotnet/install_location.*',
  // Without these, LDAP clients trust no certificate, GnuTLS ignores the host's policy, and ODBC finds no driver.
  'ldap|openldap/ldap[.]conf',
  'gnutls/config',
  'odbcinst[.]ini',
  // Libraries that render images need these. Without its policy, ImageMagick accepts formats that the host has forbidden.
  'fonts|ImageMagick-[0-9]+|matplotlibrc|papersize'
].map((path) => path.split('/').map((segment) => new RegExp(`^(?:${segment})$`)))

/**
 * Debian keeps these parts of its runtimes outside of /usr. `gem install` puts a command into /usr/local/bin, where it shadows
 * the packaged one, and its code here.
 */
export const RUNTIME_LIBRARIES = ['/var/lib/gems', '/var/lib/ghostscript']

const UNREADABLE = ['ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES', 'EPERM']
const READABLE_BY_ALL = 0o004

const isPublic = (path: string): boolean =>
  unlessCode(() => (statSync(path).mode & READABLE_BY_ALL) !== 0, false, ...UNREADABLE)

const listNames = (directory: string): string[] => unlessCode(() => readdirSync(directory), [], ...UNREADABLE)

/** A directory takes one mount, unless it has an entry that must stay hidden. */
function withoutProtected(path: string): string[] {
  const entries = listNames(path).map((name) => join(path, name))
  return entries.every(isPublic) ? [path] : entries.filter(isPublic)
}

function listMatches(directory: string, patterns: readonly RegExp[][]): string[] {
  return listNames(directory).flatMap((name) => {
    const rests = patterns.filter(([first]) => first!.test(name)).map((segments) => segments.slice(1))
    if (rests.length === 0) return []
    const path = join(directory, name)
    if (!isPublic(path)) return []
    return rests.some(({ length }) => length === 0) ? withoutProtected(path) : listMatches(path, rests)
  })
}

/** Lists the files and directories to mount. It leaves out those that the host hides from ordinary users. */
export const listRuntimeSettings = (etc = '/etc'): string[] => listMatches(etc, PATHS)
