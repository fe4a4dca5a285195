/**
 * Debian's MediaWiki with SQLite, behind nginx and php-fpm. The repository has the site's configuration and its hooks. The updater
 * empties the cache tables in every release, and one edit writes to more than a dozen tables.
 */
import type { Change, Driver } from '../driver.ts'
import type { Http } from '../http.ts'
import type { Project } from '../project.ts'

const PACKAGES = 'mediawiki php-fpm php-cli php-sqlite3 php-intl nginx'
const HOME = '/usr/share/mediawiki'
const API = '/api.php?format=json&formatversion=2'

/** Each start compiles MediaWiki again, which is faster without the optimizer. */
const START = `set -e
sed "s/PORT/$PORT/" nginx.conf > /tmp/nginx.conf
export MW_CONFIG_FILE=$PWD/LocalSettings.php
/usr/sbin/php-fpm[0-9]* --nodaemonize -d opcache.optimization_level=0 --allow-to-run-as-root --fpm-config "$PWD/php-fpm.conf" &
until [ -S /tmp/php.sock ]; do kill -0 $! 2>/dev/null || exit 1; sleep 0.05; done
exec /usr/sbin/nginx -e stderr -c /tmp/nginx.conf
`

const MIGRATE = `set -e
if [ ! -e data/wiki.sqlite ]; then
  php ${HOME}/maintenance/install.php --confpath /tmp --dbtype sqlite --dbname wiki --dbpath "$PWD/data" \\
    --skins MonoBook --pass "$(head -c 18 /dev/urandom | base64)" Desk Ann
fi
php ${HOME}/maintenance/update.php --conf "$PWD/LocalSettings.php" --quick
`

/** Root cannot switch to another user in a sandbox, which the master process would do for its workers. */
const NGINX = `${process.getuid!() === 0 ? 'user root;\nmaster_process off;\n' : ''}daemon off;
pid /tmp/nginx.pid;
error_log stderr;
events {}
http {
  include /etc/nginx/mime.types;
  access_log off;
  absolute_redirect off;
${['client_body', 'fastcgi', 'proxy', 'scgi', 'uwsgi'].map((one) => `  ${one}_temp_path /tmp/${one};`).join('\n')}
  server {
    listen 127.0.0.1:PORT;
    root ${HOME};
    index index.php;
    location ~ ^/(index|api|load)\\.php$ {
      include /etc/nginx/fastcgi.conf;
      fastcgi_pass unix:/tmp/php.sock;
    }
  }
}
`

/** MediaWiki goes on writing after its response, so a second process would fail on SQLite's lock. */
const FPM = `[global]
error_log = /dev/stderr

[wiki]
listen = /tmp/php.sock
pm = static
pm.max_children = 1
clear_env = no
`

/** docs/tasks/frameworks.md shows these files and keys. */
export const SERVER_FILES = { 'start.sh': START, 'php-fpm.conf': FPM, 'nginx.conf': NGINX }
export const MEDIAWIKI_KEYS = {
  command: 'sh start.sh',
  migrate: 'sh migrate.sh',
  data: ['data/'],
  scratchTables: ['objectcache', 'l10n_cache', 'module_deps', 'job']
}

const SETTINGS = `<?php
require_once "$IP/includes/PlatformSettings.php";
$wgSitename = 'first';
$wgMetaNamespace = 'Desk';
$wgServer = 'http://localhost';
$wgScriptPath = '';
$wgSecretKey = 'only for this test';
$wgDBtype = 'sqlite';
$wgDBname = 'wiki';
$wgSQLiteDataDir = __DIR__ . '/data';
$wgCacheDirectory = false;
$wgEnableEmail = false;
$wgRateLimits = [];
$wgDBerrorLog = false;
$wgDebugLogGroups = [];
$wgDefaultSkin = 'monobook';
wfLoadSkin( 'MonoBook' );
require __DIR__ . '/hooks.php';
`

/** MediaWiki catches errors, and Debian logs them below /var/log. The first hook sends them to stderr, as the manual asks. */
const HOOKS = `<?php
$wgHooks['LogException'][] = static function ( $error, $isSuppressed ) {
  if ( !$isSuppressed ) error_log( $error );
};
$wgHooks['MultiContentSave'][] = static function ( $revision, $user, $summary ) {
  return strlen( $summary->text ) < 400;
};
`

const NEW_TABLE = `$wgHooks['LoadExtensionSchemaUpdates'][] = static function ( $updater ) {
  $updater->addExtensionTable( 'review', __DIR__ . '/review.sql' );
};`

/** Returns the change that renames the site, which tells the releases apart, and adds a setting. */
const configure =
  (name: string, setting: string): Change =>
  async (project: Project) => {
    project.write({ 'LocalSettings.php': `${project.read('LocalSettings.php')}${setting}\n` })
    project.replace('LocalSettings.php', /Sitename = '\w+'/, `Sitename = '${name}'`)
    return name
  }

/** The API reports a failure with the status 200. */
async function edit(http: Http, key: string): Promise<void> {
  const fields = {
    action: 'edit',
    title: `Note ${key}`,
    text: 'See the [[Main Page]]. [[Category:Notes]]',
    token: '+\\'
  }
  const { body } = await http.postForm(API, fields)
  if (JSON.parse(body).edit?.result !== 'Success') throw new Error(`the edit has failed: ${body.slice(0, 200)}`)
}

async function listTitles(http: Http, from = ''): Promise<string> {
  const body = await http.get(`${API}&action=query&list=allpages&aplimit=max${from}`)
  const next: string | undefined = JSON.parse(body).continue?.apcontinue
  return next === undefined ? body : body + (await listTitles(http, `&apcontinue=${next}`))
}

export const mediawiki: Driver = {
  name: 'mediawiki',
  processes: /^(php-fpm: |nginx: |\/usr\/sbin\/nginx )/,
  pages: ['/index.php?title=Main_Page', '/index.php?title=Main_Page&action=history'],
  cause: 'unknown directive "acess_log"',

  async create(project) {
    const probe = `test -d ${HOME} && test -x /usr/sbin/nginx && ls /usr/sbin/php-fpm* && php -m | grep -q pdo_sqlite`
    await project.require(probe, `run: apt-get install --no-install-recommends ${PACKAGES}`)
    project.write({
      '.gitignore': '/data\n',
      ...SERVER_FILES,
      'migrate.sh': MIGRATE,
      'LocalSettings.php': SETTINGS,
      'hooks.php': HOOKS
    })
    return 'first'
  },

  changeCode: configure('second', "$wgSiteNotice = 'Welcome to the desk.';"),
  furtherChanges: [
    configure('extended', `wfLoadExtension( 'Poem', '${HOME}/extensions-core/Poem/extension.json' );`),
    configure('restricted', "$wgGroupPermissions['*']['createaccount'] = false;")
  ],
  addFault: (project) => project.replace('nginx.conf', 'access_log', 'acess_log'),
  removeFault: (project) => project.replace('nginx.conf', 'acess_log', 'access_log'),
  brokenWrite: {
    cause: 'Call to undefined function strlne()',
    addFault: (project) => project.replace('hooks.php', 'strlen', 'strlne'),
    removeFault: (project) => project.replace('hooks.php', 'strlne', 'strlen')
  },

  addMigration(project) {
    project.write({ 'review.sql': 'CREATE TABLE /*_*/review (rv_page INTEGER PRIMARY KEY, rv_verdict BLOB);\n' })
    return configure('third', NEW_TABLE)(project)
  },

  complete(file) {
    for (const [key, value] of Object.entries(MEDIAWIKI_KEYS)) file.set(key, value)
  },

  workarounds: {},

  connect: async (http) => ({
    write: (key) => edit(http, key),
    dump: () => listTitles(http),
    readRelease: async () => JSON.parse(await http.get(`${API}&action=query&meta=siteinfo`)).query.general.sitename
  })
}
