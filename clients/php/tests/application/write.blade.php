{{ $write() }}
