import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { planGems } from '../../../../../node/authoring/application/guess/bundler.ts'
import { Project } from '../../../../../node/authoring/application/guess/project.ts'
import { guess, guessIn, inProject } from './guessed.ts'

const database = (production: string): string => `shared: &shared
  adapter: sqlite3
  pool: <%= ENV.fetch("THREADS") { 5 } %>
development:
  <<: *shared
  database: db/development.sqlite3
production:
${production.replaceAll(/^/gm, '  ')}
`
const RAILS = {
  Gemfile: "gem 'rails'\ngem 'puma'\n",
  'Gemfile.lock': 'GEM\n  specs:\n    railties (6.9.9)\n      rake (>= 1)\n    nokogiri (1.2.3-x86_64-linux)\n',
  'package.json': '{ "name": "app", "dependencies": { "turbo": "1" } }',
  'db/development.sqlite3': '',
  'config/application.rb': '',
  'config/credentials.yml.enc': '',
  'config/initializers/assets.rb': '',
  'config/database.yml': database('<<: *shared\ndatabase: db/production.sqlite3'),
  'config/storage.yml': `local:
  service: Disk
  root: <%= Rails.root.join("storage") %>
# cloud:
#   key: <%= credentials %>
`,
  'config/environments/production.rb': `config.active_storage.service = :local
config.public_file_server.enabled = ENV['RAILS_SERVE_STATIC_FILES'].present?
# config.force_ssl = true`
}
const withDatabase = (production: string) => guess({ ...RAILS, 'config/database.yml': database(production) })

describe('init --app in a Rails project', () => {
  it('it describes production, with the same settings of Bundler for the build and the hosts', () => {
    const { name, command, variables, secrets, build, include, data, migrate, notes } = guess(RAILS)
    assert.deepEqual([name, command], ['HelpDesk', 'bin/rails server --binding 127.0.0.1 --port $PORT'])
    assert.deepEqual([data, migrate], [['db/production.sqlite3', 'storage'], 'bin/rails db:prepare'])
    assert.deepEqual(include, ['vendor/bundle', 'public/assets'])
    assert.deepEqual(secrets, { file: '/etc/upstart-peer/help-desk.env', names: ['RAILS_MASTER_KEY'] })
    const { RAILS_SERVE_STATIC_FILES, ...shared } = variables
    assert.deepEqual(
      [RAILS_SERVE_STATIC_FILES, shared['RAILS_ENV'], shared['BUNDLE_PATH']],
      ['1', 'production', 'vendor/bundle']
    )
    const exported = Object.entries(shared).map((entry) => entry.join('='))
    assert.ok(build!.startsWith(`export ${exported.join(' ')} && bundle install && `), build!)
    assert.match(build!, /assets:precompile$/)
    assert.deepEqual(guess(RAILS).assets, { '/assets/': 'public/assets' })
    assert.match(notes, /set RAILS_MASTER_KEY .*in production.env/)
    assert.doesNotMatch(notes, /force_ssl/)
  })

  it('it keeps the cache of Bootsnap, and lets the peer skip a migration that has nothing to do', () => {
    assert.deepEqual([guess(RAILS).caches, guess(RAILS).skipNoopMigrate], [undefined, true])
    assert.deepEqual(guess({ ...RAILS, Gemfile: `${RAILS.Gemfile}gem 'bootsnap'\n` }).caches, ['/tmp/cache/bootsnap*'])
    assert.equal(withDatabase('adapter: postgresql').skipNoopMigrate, undefined)
  })

  it('it finds the databases, the job runner and the health path of Rails 8', () => {
    const one = (name: string): string => `${name}:\n  <<: *shared\n  database: var/${name}.sqlite3`
    const { data, variables, healthPath, notes, reverse } = guess({
      ...RAILS,
      Gemfile: 'gem "solid_queue"',
      'config/database.yml': database(['primary', 'queue'].map(one).join('\n')),
      'config/puma.rb': 'plugin :solid_queue if ENV["SOLID_QUEUE_IN_PUMA"]',
      'config/routes.rb': '  get "up" => "rails/health#show", as: :rails_health_check',
      'config/environments/production.rb': 'config.force_ssl = true'
    })
    assert.deepEqual(data, ['var/primary.sqlite3', 'var/queue.sqlite3'])
    assert.deepEqual([variables['SOLID_QUEUE_IN_PUMA'], healthPath, reverse], ['1', '/up', undefined])
    assert.match(notes, /force_ssl, so clients need a proxy with TLS/)
  })

  for (const setting of [
    'database: <%= ENV.fetch("DB") { "db/production.db" } %>',
    "database: <%= ENV.fetch('DB', 'db/production.db') %>",
    'database: <%= ENV["DB"] || Rails.root.join("db", "#{Rails.env}.db") %>',
    'database: "<%= Rails.root %>/db/<%= Rails.env %>.db"',
    'url: sqlite3:db/production.db?timeout=5'
  ])
    it(`it reads ${setting}`, () => {
      assert.deepEqual(withDatabase(`<<: *shared\n${setting}`).data, ['db/production.db', 'storage'])
    })

  for (const [settings, note] of [
    ['adapter: postgresql\nurl: <%= ENV["DATABASE_URL"] %>', /names PostgreSQL.*rehearsed on a private copy/],
    ['<<: *shared\n# database: to/be/chosen.sqlite3', /does not show where.*add "migrate: bin\/rails db:prepare"/s],
    ['<<: *shared\ndatabase: <%= ENV["DATA"] %>/a.db', /does not show where the production database is/],
    ['<<: *shared\ndatabase: /data/a.db', /names \/data\/a.db, which is not below/],
    ['<<: *absent', /database.yml could not be read/],
    ['<% if large %>\ndatabase: a.db\n<% end %>', /database.yml could not be read.*Ruby statements/]
  ] as const)
    it(`it writes no migration for ${JSON.stringify(settings)}, and says why`, () => {
      const { data, migrate, notes } = withDatabase(settings)
      assert.deepEqual([data, migrate], [['storage'], undefined])
      assert.match(notes, note)
    })

  it('it declares a PostgreSQL database whose address it knows, and leaves the choice open otherwise', () => {
    const declared = withDatabase('adapter: postgresql\nurl: <%= ENV["SHOP_URL"] %>')
    assert.deepEqual(declared.database, { postgres: 'SHOP_URL' })
    assert.doesNotMatch(withDatabase('adapter: postgresql\npassword: <%= ENV["PASSWORD"] %>').text, /^database/m)
  })

  it('a database server gets its variables, but no overlap while each host has uploads', () => {
    const { migrateOnce, secrets, needs, overlap, notes } = withDatabase(
      'adapter: postgresql\npool: <%= ENV["THREADS"] %>\npassword: <%= ENV["DESK_PASSWORD"] %>'
    )
    assert.deepEqual([migrateOnce, needs, overlap], ['bin/rails db:prepare', { network: true }, undefined])
    assert.deepEqual(secrets?.names, ['RAILS_MASTER_KEY', 'DESK_PASSWORD'])
    assert.match(notes, /each host has its own storage/)
  })

  it('an API without credentials compiles no assets, and needs SECRET_KEY_BASE', () => {
    const { build, secrets, command, notes, data } = guess({
      Gemfile: 'gem "sidekiq"\ngem "carrierwave"',
      'config/application.rb': '',
      Procfile: 'web: puma -C config/puma.rb'
    })
    assert.doesNotMatch(build!, /assets|FROZEN/)
    assert.deepEqual([command, secrets?.names], ['bundle exec puma -C config/puma.rb', ['SECRET_KEY_BASE']])
    assert.deepEqual(data, ['public/uploads'])
    assert.match(notes, /nothing runs the jobs of sidekiq/)
  })

  it('a worker of the Procfile runs the jobs', () => {
    const files = { Gemfile: 'gem "sidekiq"', 'config/application.rb': '', Procfile: 'worker: bundle exec sidekiq' }
    const { workers, notes } = guess(files)
    assert.deepEqual(workers, { worker: 'bundle exec sidekiq' })
    assert.doesNotMatch(notes, /nothing runs the jobs/)
  })

  it('gems are shipped unless the distribution provides every locked one', () => {
    inProject({ ...RAILS, 'system/railties-6.9.9.gemspec': '' }, (app) => {
      const plan = () => planGems(new Project(app.directory), [app.path('system/*.gemspec')])
      assert.deepEqual(plan().include, ['vendor/bundle'])
      app.write({ 'system/nokogiri-1.2.3.gemspec': '' })
      assert.deepEqual([plan().include, plan().install], [[], []])
      assert.match(plan().notes.join(), /Install the same packages on the hosts/)
    })
  })

  it('the comment for the reverse migration returns to the last migration of the older code', () => {
    const older = { 'older/db/migrate/2025_a.rb': '', 'older/db/migrate/2026_b.rb': '' }
    inProject({ ...RAILS, ...older, 'bin/rails': '#!/bin/sh\necho "$@"' }, (app) => {
      chmodSync(app.path('bin/rails'), 0o755)
      const revert = (code: string): string => {
        const env = { PATH: '/usr/bin:/bin', UPSTART_PREVIOUS_CODE: app.path(code) }
        return String(execFileSync('sh', ['-c', guessIn(app).reverse!], { cwd: app.directory, env, stdio: 'pipe' }))
      }
      assert.deepEqual([revert('older'), revert('empty')], ['db:migrate VERSION=2026\n', 'db:migrate VERSION=0\n'])
    })
  })
})
