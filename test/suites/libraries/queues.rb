# Sidekiq: `sidekiq -r queues.rb` runs a worker, `ruby queues.rb PORT FILE JOB` adds a job, which writes a line into the file.
require 'sidekiq'

PORT = ENV['KVORUM_TEST_PORT'] || ARGV[0]
URL = "rediss://:#{ENV['KVORUM_PASSWORD']}@127.0.0.1:#{PORT}/0"
Sidekiq.configure_server { |config| config.redis = { url: URL } }
Sidekiq.configure_client { |config| config.redis = { url: URL } }

class Write
  include Sidekiq::Worker

  def perform(file, job)
    File.write(file, "#{job}\n", mode: 'a')
  end
end

Write.perform_async(*ARGV[1, 2]) if $PROGRAM_NAME == __FILE__
