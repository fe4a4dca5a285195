/** Runs nginx in front of a service, with its own configuration and directory. */
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const PLACES = ['/usr/sbin/nginx', '/usr/bin/nginx', '/usr/local/bin/nginx', '/opt/homebrew/bin/nginx']

/** Like a peer, nginx uses one worker and streams bodies instead of spooling them to disk. */
const configuration = (directory: string, port: number, service: number): string => `
daemon off;
worker_processes 1;
pid ${directory}/pid;
error_log ${directory}/error.log;
events { worker_connections 4096; }
http {
  access_log off;
  client_max_body_size 0;
  client_body_temp_path ${directory}/body;
  proxy_temp_path ${directory}/proxy;
  fastcgi_temp_path ${directory}/fastcgi;
  uwsgi_temp_path ${directory}/uwsgi;
  scgi_temp_path ${directory}/scgi;
  keepalive_requests 100000000;
  upstream service { server 127.0.0.1:${service}; keepalive 64; keepalive_requests 100000000; }
  server {
    listen 127.0.0.1:${port};
    location / {
      proxy_pass http://service;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_request_buffering off;
      proxy_max_temp_file_size 0;
    }
  }
}
`

/** Starts nginx, or returns undefined if it is not installed. */
export async function startNginx(directory: string, port: number, service: number): Promise<ChildProcess | undefined> {
  const program = PLACES.find((path) => existsSync(path))
  if (program === undefined) return undefined
  await mkdir(directory, { recursive: true })
  const file = join(directory, 'nginx.conf')
  await writeFile(file, configuration(directory, port, service))
  return spawn(program, ['-p', directory, '-c', file, '-e', join(directory, 'error.log')], { stdio: 'inherit' })
}
