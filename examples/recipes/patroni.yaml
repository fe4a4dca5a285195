name: Patroni
unit: patroni\.service
note: the leader hands over with a switchover, during which writes fail for some seconds. The hooks read the address of the REST API from /etc/patroni/config.yml
hooks:
  # Patroni must be able to read its configuration before it is stopped.
  check:
    - /usr/bin/python3
    - -Ic
    - |
      import yaml
      config = yaml.safe_load(open('/etc/patroni/config.yml'))
      for name in ('scope', 'name', 'restapi', 'postgresql'):
          if name not in config:
              raise SystemExit(f'/etc/patroni/config.yml lacks "{name}"')
  # A replica is ready while it streams from its source, and has less than 16 MB of WAL left to replay.
  ready:
    - /usr/bin/python3
    - -Ic
    - |
      import json, ssl, sys, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/config.yml'))
      api, tls = config['restapi'], None
      if 'certfile' in api:
          # The members of Patroni do not verify each other's certificates either.
          tls = ssl._create_unverified_context()
          tls.load_cert_chain(api['certfile'], api.get('keyfile'), api.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      status = get(own + '/patroni')
      if status['state'] != 'running':
          sys.exit(f"PostgreSQL is {status['state']}")
      members = {one['name']: one for one in get(own + '/cluster')['members']}
      leader = next((one for one in members.values() if one['role'].endswith('leader')), None)
      if leader is None:
          sys.exit('the cluster has no leader')
      if leader['name'] != config['name']:
          source = members.get((config.get('tags') or {}).get('replicatefrom'), leader)
          sender = get(source['api_url'])
          if not any(one['application_name'] == config['name'] and one['state'] == 'streaming' for one in sender.get('replication', [])):
              sys.exit(f"this replica does not stream from {source['name']}")
          position = lambda one: one['xlog'].get('location') or one['xlog']['replayed_location']
          if position(sender) - position(get(own + '/patroni')) >= 2**24:
              sys.exit(f"this replica is more than 16 MB behind {source['name']}")
  # The leader goes last. Exit code 2 means that the role is unknown.
  leader:
    - /usr/bin/python3
    - -Ic
    - |
      import os, sys
      sys.excepthook = lambda kind, error, trace: (print(error, flush=True), os._exit(2))
      import json, ssl, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/config.yml'))
      api, tls = config['restapi'], None
      if 'certfile' in api:
          # The members of Patroni do not verify each other's certificates either.
          tls = ssl._create_unverified_context()
          tls.load_cert_chain(api['certfile'], api.get('keyfile'), api.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      sys.exit(get(own + '/patroni')['role'] not in ('master', 'primary', 'standby_leader'))
  # Refuses a stop while Patroni is paused, or if PostgreSQL would not start again.
  # The leader then switches over to a streaming replica, preferably to one that is already done.
  beforeStop:
    - /usr/bin/python3
    - -Ic
    - |
      import json, os, ssl, subprocess, sys, time, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/config.yml'))
      api, tls = config['restapi'], None
      if 'certfile' in api:
          # The members of Patroni do not verify each other's certificates either.
          tls = ssl._create_unverified_context()
          tls.load_cert_chain(api['certfile'], api.get('keyfile'), api.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      def run(*words):
          result = subprocess.run(words, capture_output=True, text=True)
          if result.returncode != 0:
              # The first message of PostgreSQL has the cause.
              sys.exit(result.stderr.split(':  ')[1].splitlines()[0] if ':  ' in result.stderr else result.stderr)
          return result.stdout.strip()
      def streaming(url):
          return {one['application_name'] for one in get(url).get('replication', []) if one['state'] == 'streaming'}
      def find_leader():
          return next((one for one in get(own + '/cluster')['members'] if one['role'].endswith('leader')), {})

      cluster = get(own + '/cluster')
      if cluster.get('pause'):
          sys.exit('Patroni is paused, so it would neither stop nor start PostgreSQL; run "patronictl resume"')
      settings = config['postgresql']
      programs, data = settings.get('bin_dir') or '', settings['data_dir']
      if not os.path.isfile(f'{data}/PG_VERSION'):
          sys.exit(f'Patroni would restart without its data, which is not in {data}')
      postgres, release = os.path.join(programs, 'postgres'), open(f'{data}/PG_VERSION').read().strip()
      if f' {release}.' not in run(postgres, '--version'):
          sys.exit(f'{postgres} cannot open the data of PostgreSQL {release}; correct bin_dir')
      def setting(name):
          return run(postgres, '-C', name, '-D', data, f"--config-file={settings.get('config_dir') or data}/postgresql.conf")
      for name in setting('shared_preload_libraries').replace('"', '').replace(',', ' ').split():
          places = [name] if '/' in name else [f'{one}/{name}' for one in setting('dynamic_library_path').split(':')]
          paths = [one.replace('$libdir', f'/usr/lib/postgresql/{release}/lib') + end for one in places for end in ('', '.so')]
          if not any(map(os.path.isfile, paths)):
              sys.exit(f'PostgreSQL would not start again: shared_preload_libraries names {name}, which is not installed')

      others = [one for one in cluster['members'] if one['name'] != config['name']]
      if find_leader().get('name') != config['name'] or not others:
          sys.exit(0)
      replicas = streaming(own + '/patroni')
      fit = [one for one in others if one['name'] in replicas and not one.get('tags', {}).get('nofailover')]
      # In synchronous mode, only a synchronous standby may take over.
      fit = [one for one in fit if one['role'] == 'sync_standby'] or fit
      if not fit:
          sys.exit('no replica can take over, because none of those that may be promoted is streaming')
      done = set(f"{os.getenv('UPSTART_DONE', '')} {os.getenv('UPSTART_DONE_ADDRESSES', '')}".split())
      successor = max(fit, key=lambda one: one['name'] in done or one.get('host') in done)
      said = run('patronictl', '-c', '/etc/patroni/config.yml', 'switchover', '--force', '--candidate', successor['name'])
      # patronictl also exits with 0 after a failure.
      if find_leader().get('name') == config['name']:
          sys.exit(' '.join(line for line in said.splitlines() if line[:1] not in '+|'))
      # This member stops only once the others follow the new leader.
      deadline = time.monotonic() + 25
      while (replicas | {config['name']}) - {successor['name']} - streaming(successor['api_url']):
          if time.monotonic() > deadline:
              print(f"not all members stream from {successor['name']} yet")
              sys.exit(75)
          time.sleep(0.5)
  # The former leader can stay a replica, so a refusal releases the permit at once.
  afterAbort: 'true'
