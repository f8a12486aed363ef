type: nginx_cache
title: Caching HTTP proxy with nginx (third-party)
description: >
  Transparent cache for unencrypted HTTP. Clients need no settings, and servers see their addresses.
  Requires nginx on the server.
attachment: two_sided
intercept_port: "{{ params.port }}"
requires: {nginx: nginx}
service_us: 15
needs: {memory_mb: 1024}

parameters:
  properties:
    port:
      type: integer
      title: Port
      description: The TCP port of HTTP. Other traffic passes unchanged.
      minimum: 1
      maximum: 65535
      default: 80
    cache_mb:
      type: integer
      title: Cache size, MB
      description: In the server's folder for temporary files. The cache starts empty when the NF is replaced.
      minimum: 1
      maximum: 1000000
      default: 500

command: [nginx, -p, ., -e, stderr, -c, nginx.conf]
errors: '\[(?:emerg|alert)\] \S+ (.+)'

files:
  nginx.conf: |
    daemon off;
    user root root; # ignored, unless the agent is root of a user namespace without other users
    pid nginx.pid;
    error_log stderr crit;
    worker_rlimit_nofile 4096;
    events { worker_connections 2048; }
    http {
      log_format status 'cache $upstream_cache_status';
      access_log events status;
      client_body_temp_path body;
      proxy_temp_path proxy;
      fastcgi_temp_path fastcgi;
      scgi_temp_path scgi;
      uwsgi_temp_path uwsgi;
      proxy_cache_path cache levels=1:2 keys_zone=pages:32m max_size={{ params.cache_mb }}m inactive=7d;
      map $server_addr $origin { ~: [$server_addr]; default $server_addr; }
      map $http_upgrade $connection_mode { '' close; default upgrade; }
      server {
        listen {{ params.port }};
        listen [::]:{{ params.port }};
        client_max_body_size 0;
        underscores_in_headers on;
        ignore_invalid_headers off;
        large_client_header_buffers 4 64k;
        location / {
          proxy_pass http://$origin:$server_port;
          proxy_bind $remote_addr;
          proxy_http_version 1.1;
          proxy_set_header Host $http_host;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection $connection_mode;
          proxy_pass_header Server;
          proxy_pass_header Date;
          proxy_redirect off;
          proxy_request_buffering off;
          proxy_buffer_size 32k;
          proxy_buffers 8 32k;
          proxy_max_temp_file_size 0;
          proxy_read_timeout 1h;
          # These headers are meant for a server's own proxy.
          proxy_ignore_headers X-Accel-Redirect X-Accel-Expires X-Accel-Limit-Rate X-Accel-Charset;
          proxy_cache pages;
          # With the address, one client cannot store a page of its own server under another's name.
          proxy_cache_key $server_addr|$http_host|$request_uri;
          proxy_cache_revalidate on;
          proxy_cache_convert_head off;
          proxy_cache_methods GET;
          proxy_cache_max_range_offset 0;
          proxy_no_cache $http_authorization $http_upgrade $is_head;
          proxy_cache_bypass $http_authorization $http_upgrade $http_pragma $wants_fresh;
          add_header X-Cache-Status $upstream_cache_status always;
        }
      }
      map $request_method $is_head { HEAD 1; default 0; }
      map $http_cache_control $wants_fresh { ~*no-cache|no-store|max-age=0 1; default 0; }
    }

output:
  - regex: '^cache (HIT|REVALIDATED)$'
    add: {cache_hits: 1}
  - regex: '^cache '
    add: {cache_misses: 1}
