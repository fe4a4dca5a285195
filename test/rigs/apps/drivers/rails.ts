/** A new Rails application with a scaffold, SQLite, Puma, Sprockets and Active Storage. All gems come from Debian. */
import type { Driver } from '../driver.ts'
import { textFile } from '../http.ts'
import type { Project } from '../project.ts'

const OMITTED = ['bundle', 'javascript', 'webpack-install', 'spring', 'listen', 'system-test', 'jbuilder']
const UNUSED_FRAMEWORKS = ['action-mailer', 'action-mailbox', 'action-text', 'action-cable']
/** The gems of the template that Debian's `ruby-rails` does not depend on. */
const OPTIONAL_GEMS = /^\s*gem '(sass-rails|byebug|web-console|rack-mini-profiler|tzinfo-data)'.*\n/gm

const controller = (release: string): string => `class ReportsController < ApplicationController
  def release
    render plain: "${release}"
  end

  def dump
    notes = Note.with_attached_file.select do |note|
      note.file.download == note.title
    rescue ActiveStorage::FileNotFoundError
      # Rails stores the file after the commit, and a backup or a kill may come in between.
      # Such a note counts as lost if its request was acknowledged.
      false
    end
    render plain: notes.map(&:title).join("\\n")
  end
end
`

/** The web process analyses its uploads in the background, and SQLite does not always wait for that writer. */
const NOTE = `class Note < ApplicationRecord
  has_one_attached :file

  def self.store(key)
    create!(title: key, file: { io: StringIO.new(key), filename: "note.txt", metadata: { analyzed: true } })
  rescue ActiveRecord::StatementInvalid => error
    raise unless error.cause.is_a?(SQLite3::BusyException)
    retry
  end
end
`

const IMPORT_TASK = `task import: :environment do
  $stdout.sync = true
  puts "ready"
  $stdin.each_line(chomp: true) { |key| puts "stored #{Note.store(key).title}" }
end
`

function label(project: Project, release: string): string {
  project.write({ 'app/controllers/reports_controller.rb': controller(release) })
  return release
}

export const rails: Driver = {
  name: 'rails',
  editLimit: 2,
  processes: /^puma /,
  pages: ['/notes/new', '/notes/1'],
  cause: 'uninitialized constant Invoice::Auditable',

  async create(project) {
    await project.require(
      `ruby -e '%w[rails sqlite3 puma bootsnap bundler].each { |name| gem name }'`,
      'run "apt-get install ruby-rails ruby-sqlite3 puma ruby-bootsnap"'
    )
    await project.run('rails', 'new', '.', ...[...OMITTED, ...UNUSED_FRAMEWORKS].map((one) => `--skip-${one}`))
    project.replace('Gemfile', OPTIONAL_GEMS, '')
    await project.run('bundle', 'install', '--local')
    await project.run('bin/rails', 'generate', 'scaffold', 'Note', 'title:string', 'file:attachment')
    await project.run('bin/rails', 'active_storage:install')
    await project.run('bin/rails', 'db:migrate')
    const routes = `get "release" => "reports#release"\n  get "dump" => "reports#dump"`
    project.replace('config/routes.rb', 'resources :notes', `resources :notes\n  ${routes}`)
    project.write({ 'app/models/note.rb': NOTE, 'lib/tasks/import.rake': IMPORT_TASK })
    project.secrets['RAILS_MASTER_KEY'] = project.read('config/master.key')
    return label(project, 'first')
  },

  changeCode: async (project) => label(project, 'second'),
  // Only the server loads all models, so the build and the migration succeed.
  addFault: (project) => project.write({ 'app/models/invoice.rb': 'class Invoice\n  include Auditable\nend\n' }),
  removeFault: (project) => project.remove('app/models/invoice.rb'),

  async addMigration(project) {
    await project.run('bin/rails', 'generate', 'migration', 'AddDueToNotes', 'due:date')
    await project.run('bin/rails', 'db:migrate')
    return label(project, 'third')
  },

  tasks: {
    console: {
      command: ['bin/rails', 'console'],
      prompt: /irb\(main\)\S*> /,
      store: (key) => `puts "stored #{Note.store("${key}").title} in a terminal" if $stdout.tty?`
    },
    writer: ['bin/rails', 'import'],
    change: async (project) => label(project, 'during the task')
  },

  complete(file) {
    file.fill('command', 'bin/rails server --binding 127.0.0.1')
    file.fill('migrate', 'bin/rails db:migrate')
    file.fill('build', 'RAILS_ENV=production bin/rails assets:precompile')
    file.define({ RAILS_ENV: 'production' })
    file.list('include', ['public/assets'])
    file.list('data', ['db/production.sqlite3', 'storage'])
  },

  workarounds: {
    halted: (file) => file.list('scratch', ['/tmp']),
    dead: (file) => file.prepend('rm -f tmp/pids/server.pid')
  },

  async connect(http) {
    const { headers, body } = await http.send('GET', '/notes/new')
    http.headers['cookie'] = headers['set-cookie']![0]!.split(';')[0]!
    http.headers['x-csrf-token'] = /name="csrf-token" content="([^"]+)"/.exec(body)![1]!
    return {
      write: async (key) => void (await http.postForm('/notes', { 'note[title]': key, 'note[file]': textFile(key) })),
      dump: () => http.get('/dump'),
      readRelease: () => http.get('/release')
    }
  }
}
