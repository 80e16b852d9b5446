#!/usr/bin/perl
# Two Airflow tasks in Perl, without an SDK.
use strict; use warnings; use IO::Socket::INET; use POSIX qw(strftime);

sub address { my ($name) = @_; for (@ARGV) { return $1 if /^--$name=(.+)$/ } die "no --$name" }
sub channel { IO::Socket::INET->new(PeerAddr => address(@_)) or die "cannot connect: $!" }
my ($comm, $logs) = (channel('comm'), channel('logs'));

sub pack_value {
    my ($v) = @_;
    return "\xc0" unless defined $v;
    return pack('C', 0x80 | keys %$v) . join '', map { pack_value($_) . pack_value($v->{$_}) } sort keys %$v
        if ref $v eq 'HASH';
    return pack('Cn', 0xdc, scalar @$v) . join '', map { pack_value($_) } @$v if ref $v eq 'ARRAY';
    return pack('Cq>', 0xd3, $v) if $v =~ /^-?\d+$/;
    return pack('CN', 0xdb, length $v) . $v;
}

sub exactly { my $n = pop; my $d = ''; while (length $d < $n) { sysread($comm, $d, $n - length $d, length $d) or die "closed" } $d }
my ($data, $at);
sub take { my ($n) = @_; my $d = substr $data, $at, $n; $at += $n; $d }
sub many { my ($n) = @_; [map { unpack_value() } 1 .. $n] }
my %fixed = (0xc0 => sub { undef }, 0xc2 => sub { 0 }, 0xc3 => sub { 1 }, map({ my ($byte, $size, $form) = @$_;
    $byte => sub { unpack $form, take($size) } } [0xca, 4, 'f>'], [0xcb, 8, 'd>'], [0xcc, 1, 'C'], [0xcd, 2, 'n'],
    [0xce, 4, 'N'], [0xcf, 8, 'Q>'], [0xd0, 1, 'c'], [0xd1, 2, 's>'], [0xd2, 4, 'l>'], [0xd3, 8, 'q>']));
sub size { my ($n) = @_; unpack $n == 1 ? 'C' : $n == 2 ? 'n' : 'N', take($n) }
sub unpack_value {
    my $b = unpack 'C', take(1);
    return $b < 0x80 ? $b : $b - 256 if $b < 0x80 || $b >= 0xe0;
    return take($b & 31) if $b < 0xc0 && $b >= 0xa0;
    return many($b & 15) if $b < 0xa0 && $b >= 0x90;
    return { @{ many(2 * ($b & 15)) } } if $b < 0x90;
    return $fixed{$b}->() if $fixed{$b};
    return take(size(1 << ($b - 0xd9))) if $b >= 0xd9 && $b <= 0xdb;
    return take(size(1 << ($b - 0xc4))) if $b >= 0xc4 && $b <= 0xc6;
    return many(size($b & 1 ? 4 : 2)) if $b == 0xdc || $b == 0xdd;
    return { @{ many(2 * size($b & 1 ? 4 : 2)) } } if $b == 0xde || $b == 0xdf;
    my $length = $b >= 0xd4 ? 1 << ($b - 0xd4) : size(1 << ($b - 0xc7));    # a time: its kind and its bytes
    take(1 + $length);
}
sub hear { $data = exactly(unpack 'N', exactly(4)); $at = 0; unpack_value() }
my $number = 0;
sub request {
    my $frame = pack('CC', 0x92, ++$number) . pack_value({@_});
    print $comm pack('N', length $frame), $frame; $comm->flush;
    my (undef, $body, $error) = @{ hear() }; die "refused: $error->{error}" if $error; $body;
}
sub now { strftime('%Y-%m-%dT%H:%M:%SZ', gmtime) }

my ($ti, $context) = @{ hear()->[1] }{qw(ti ti_context)};
my %run = map { $_ => $ti->{$_} } qw(dag_id run_id);
my %own = (%run, task_id => $ti->{task_id}, map_index => $ti->{map_index});
my %tasks = (succeed => sub { }, double => sub {
    printf $logs qq({"event": "doubling in Perl", "level": "info", "timestamp": "%s"}\n), now(); $logs->flush;
    my $values = request(type => 'GetXCom', key => 'return_value', task_id => 'values', %run)->{value};
    request(type => 'SetXCom', key => 'return_value', value => [map { 2 * $_ } @$values], mapped_length => 0 + @$values, %own);
});
my $task = $tasks{ $ti->{task_id} };
unless ($task) { request(type => 'TaskState', state => 'removed', end_date => now()); exit }
request(type => 'DeleteXCom', key => $_, %own) for @{ $context->{xcom_keys_to_clear} || [] };
$task->();
request(type => 'SucceedTask', end_date => now(), task_outlets => [], outlet_events => []);
