/** The repository of Redmine, which is made from Debian's package. The gems come from the hosts' packages. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import type { Repository } from '../../../harness/repository.ts'

/** With `dbconfig-no-thanks`, the installation creates no database. */
export const PACKAGES = ['redmine', 'redmine-mysql', 'dbconfig-no-thanks', 'puma']
export const SECRETS = 'production.env'
export const API_KEY = '0123456789'.repeat(4)
export const PROJECT = 'desk'
export const CREATE_DATABASE = `CREATE DATABASE redmine CHARACTER SET utf8mb4;
GRANT ALL ON redmine.* TO redmine IDENTIFIED BY 'only-for-practice';
`

/** These symlinks lead to the state of Debian's own instance. */
const OMITTED = ['./instances', './Gemfile.lock', './config/database.yml']
const TENANCY = 'lib/redmine/multi_tenancy.rb'

/** Returns a line of Ruby that attaches a file whose contents are its name. */
const attach = (name: string): string =>
  `Attachment.create!(container: Project.first, author: User.admin.first, file: "${name}", filename: "${name}")`

export const FILE_OF_TASK = 'from-a-task.txt'
const SEEDS = `Setting.rest_api_enabled = "1"
admin = User.admin.first
admin.update_column(:must_change_passwd, false)
Token.create!(user: admin, action: "api").update_column(:value, "${API_KEY}")
IssuePriority.create!(name: "Normal", is_default: true)
bug = Tracker.create!(name: "Bug", default_status: IssueStatus.create!(name: "New"))
Project.create!(name: "Desk", identifier: "${PROJECT}", enabled_module_names: ["files", "issue_tracking"], trackers: [bug])
${attach(FILE_OF_TASK)}
`

export const FILE_OF_MIGRATION = 'from-a-migration.txt'
export const MIGRATION = {
  'db/migrate/20300101000000_add_reviewed_to_attachments.rb': `class AddReviewedToAttachments < ActiveRecord::Migration[6.1]
  def up
    raise "the migration cannot read the attachments" unless Attachment.all.all?(&:readable?)
    add_column :attachments, :reviewed, :boolean
    ${attach(FILE_OF_MIGRATION)}
  end
end
`
}

/** Returns a hook that runs for each new issue. With the typo, no issue can be created. */
export const issueHook = (hasTypo: boolean): Record<string, string> => ({
  'config/initializers/90-issues.rb': `Rails.application.config.after_initialize do
  Issue.before_create { self.subject = subject.${hasTypo ? 'stirp' : 'strip'} }
end
`
})

export const serviceFile = (name: string, volume: string, soak = '5s'): Record<string, string> => ({
  'upstart-service.yaml': stringify({
    name,
    command: 'bin/rails server --using puma --binding 127.0.0.1 --port $PORT',
    hosts: 'each',
    variables: { RAILS_ENV: 'production', RAILS_LOG_TO_STDOUT: 'true', BUNDLE_WITHOUT: 'test' },
    secrets: { file: '/etc/upstart-peer/redmine.env', names: ['DATABASE_URL', 'SECRET_KEY_BASE'] },
    needs: { network: true },
    volumes: { files: volume },
    migrateOnce: 'bin/rails db:migrate',
    database: 'none',
    overlap: true,
    healthPath: '/release.txt',
    startsWithin: '5m',
    schedule: { canary: { count: 1, soak } }
  })
})

/** @param system the root of a system that has `PACKAGES` @param database the host and the port of MariaDB */
export function createSource(repository: Repository, system: string, database: string): void {
  const flags = ['--create', '--dereference', ...OMITTED.map((path) => `--exclude=${path}`)]
  const input = execFileSync('tar', [...flags, '.'], { cwd: join(system, 'usr/share/redmine'), maxBuffer: 2 ** 28 })
  execFileSync('tar', ['--extract'], { cwd: repository.directory, input })
  repository.write({
    // Without Debian's default instance, the attachments are in `files`, as in Redmine's own releases.
    [TENANCY]: readFileSync(repository.path(TENANCY), 'utf8').replace(" || 'default'", ''),
    '.gitignore': `/${SECRETS}\n/files/*\n!/files/delete.me\n`,
    // Redmine's own repository has this file, too.
    'files/delete.me': 'default directory for uploaded files\n',
    'Gemfile.local': 'gem "mysql2"\ngem "puma"\n',
    'config/database.yml': stringify({ production: { adapter: 'mysql2', encoding: 'utf8mb4' } }),
    'db/seeds.rb': SEEDS,
    [SECRETS]: `DATABASE_URL=mysql2://redmine:only-for-practice@${database}/redmine\nSECRET_KEY_BASE=a-key-for-practice\n`
  })
}
