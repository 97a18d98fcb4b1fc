@rem The npm scripts use exec so that signals reach kvorum. On Windows, cmd.exe runs this file instead.
@%*
