"""Zone file fragments, valid and invalid. They have no expected results, because BIND and NSD provide those."""

SHA1, SHA256 = "0123456789" * 4, "0123456789abcdef" * 4

# One valid record of each type, and of each variant of a type.
RECORDS = rf"""A 10.0.0.1
AAAA 2001:db8::1
CNAME www
DNAME example.com.
NS ns.example.com.
PTR Host.Example.
MB a
MG a
MR a
MINFO a b
MX 10 mail
TXT "a b" c
SPF "v=spf1 -all"
AVC "app-name:x"
HINFO "PC" Linux
WKS 10.0.0.1 6 25 80
RP a.b t
AFSDB 1 a
X25 311061700956
ISDN 150862028003217 004
RT 1 a
NSAP 0x47.0005.80
PX 1 a b
LOC 52 22 23.5 N 4 53 32.125 W -2.5m 1m 10000m 10m
SRV 1 2 80 a
NAPTR 100 10 "U" "E2U+sip" "!^.*$!sip:a@b!" .
KX 1 a
CERT PKIX 1 RSASHA256 AQID BA==
APL 1:10.0.0.0/8 !2:2001:db8::/32
SSHFP 4 2 {SHA256}
IPSECKEY 10 0 2 . AQID
IPSECKEY 10 1 2 10.0.0.1 AQID
IPSECKEY 10 2 2 ::1 AQID
IPSECKEY 10 3 2 gw AQID
DHCID AAIBY2/AuCccgoJbsaxcQc9TUapptP69lOjxfNuVAA2kjEA=
TLSA 3 1 1 {SHA256}
SMIMEA 3 1 1 {SHA256}
OPENPGPKEY AQID
CSYNC 1 3 A NS
ZONEMD 1 1 1 {SHA256}{SHA256[:32]}
SVCB 1 a mandatory=port,alpn alpn=h2,h3 no-default-alpn port=443
HTTPS 1 . ipv4hint=10.0.0.1,10.0.0.2 ech=AQID ipv6hint=::1 key999="a b"
NID 1 0014:4fff:ff20:ee64
L32 1 10.0.0.1
L64 1 2001:db8:1140:1000
LP 1 a
EUI48 00-00-5e-00-53-2a
EUI64 00-00-5e-ef-10-00-00-2a
URI 1 2 "https://a/b"
CAA 0 issue "ca.example"
KEY 256 3 8 AQID
DNSKEY 256 3 8 AQID
CDNSKEY 256 3 8 AQID
CDS 1 8 2 {SHA256}
DLV 1 8 1 {SHA1}
RRSIG A 8 3 300 20300101000000 1700000000 1 service.local. AQID
NSEC a A RRSIG TYPE1234
NSEC3PARAM 1 0 1 aabb
NULL \# 1 00
TYPE1 10.0.0.1
A \# 4 0a00 0001
TYPE65280 \# 2 abcd""".splitlines()

# Values that replace each field in turn.
FIELDS = r"""0 007 255 256 65535 65536 2147483648 4294967296 18446744073709551617 -1 +1 1x 0x1 1.5 1h abc "1" "" @ .
\049 a..b =""".split()

# Mutations that are not compared. Only BIND checks the contents of these fields, and NSD happens to reject the same
# text for another reason, such as an unquoted dot. Both also allow a plus sign in the obsolete WKS type.
EXEMPT = r'x (X25 .*[.@]|NAPTR .*sip" [^"]*$|URI 1 2 @|RRSIG A 8 (0 |(?!.* service\.local\. ))|WKS .*\+)'
# Only recent versions of BIND and NSD agree that these are invalid, so rollcalld may accept them.
TOLERATED = ("URI 1 1 a", 'CNAME "a"', "HTTPS 1 . key09=a", "LOC 1 N 1 E 99999999m", "SSHFP 1 1 ab",
             "EUI48 0-0-0-0-0-0")

RDATA = rf"""A 10.0.0|A 10.0.0.256|A 010.0.0.1|A "10.0.0.1"|A 10.0.0.1 x|A|A ::1|AAAA ::ffff:1.2.3.4|AAAA fe80::1%lo
CAA 0 issue "ca.example" ; note|CAA 0 issue ca.example|CAA 0 issue ""|CAA 0 issue ";"|CAA 0 is-sue "a"|CAA 0 issue a b
CAA 0 issue "{'a' * 300}"|CAA 0 issue|CAA 256 issue "a"|URI 1 1 "a" ; note|URI 1 1 ""|URI 1 1 a
TXT ""|TXT|TXT "a""b"|TXT a"b"|TXT "a"b|TXT a="b c"|TXT a=b|TXT a\ b|TXT "\065\"\\"|TXT "\256"|TXT "\06"|TXT "a|TXT a;b
TXT a\;b|TXT "(" ")"|TXT é|TXT @|TXT $a|TXT 'a b'|TXT "\#" 0|TXT \# a|TXT a \#|TXT "\000"
TXT {'a' * 255}|TXT {'a' * 256}
HINFO a|HINFO a b c|HINFO "" ""|ISDN 1|NAPTR 1 1 "" "" "" a|NAPTR 1 1 u s "" .
CNAME @|CNAME .|CNAME a\.b|CNAME a\.|CNAME \@|CNAME @.a|CNAME a@b|CNAME "a"|CNAME a b|CNAME a\032b|CNAME a\ b|CNAME .a
CNAME {'a' * 63}|CNAME {'a' * 64}|CNAME {'a.' * 119}a|CNAME {'a.' * 120}a|CNAME {'a.' * 127}|CNAME {'a.' * 128}|CNAME x
MX 0 .|MX 65536 a|MX -1 a|MX 010 a|MX 1x a|MX a|MX 10 10.0.0.1|SRV 1 1 65536 a|SRV 1 1 a
HTTPS 1 . port=65536|HTTPS 1 . port=-1|HTTPS 1 . port="443"|HTTPS 1 . port=|HTTPS 1 . port|HTTPS 1 . port=1x
HTTPS 1 . port=1 port=2|HTTPS 1 . port=1 alpn="h2" ; note|HTTPS 1 .|HTTPS 0 a|HTTPS 0 a port=1|HTTPS 1 . alpn
HTTPS 1 . alpn=|HTTPS 1 . alpn=a,,b|HTTPS 1 . alpn="a\\,b,c"|HTTPS 1 . alpn=a\\\\b|HTTPS 1 . alpn={'a' * 256}
HTTPS 1 . mandatory=port|HTTPS 1 . mandatory=mandatory|HTTPS 1 . mandatory=port,port port=1|HTTPS 1 . no-default-alpn
HTTPS 1 . alpn=h2 no-default-alpn=1|HTTPS 1 . ipv4hint=::1|HTTPS 1 . ipv4hint=
HTTPS 1 . ipv6hint=10.0.0.1|HTTPS 1 . ech=A
HTTPS 1 . key65536=a|HTTPS 1 . key65535=a|HTTPS 1 . key9|HTTPS 1 . key9=""|HTTPS 1 . key9=\001|HTTPS 1 . key3=65536
HTTPS 1 . foo=1|HTTPS 1 . PORT=1|HTTPS 1 . key09=a|SVCB 1 a alpn=h2 dohpath=/q{{?dns}}|HTTPS 1 . key9 port=1
SVCB 1 . alpn=f\\\092oo\092,bar,h2|SVCB 1 . alpn=a\,b|SVCB 1 . ech=|SVCB 1 . ech=abc|NSAP 0x1|SVCB 1 . =
LOC 1 N 2 E 0|LOC 90 S 180 W 42849672.95m|LOC 91 N 0 E 0|LOC 1 60 N 0 E 0|LOC 1 N 181 E 0
LOC 1 N 1 E|LOC 1 N 1 E 0 1 1 1 1
LOC 1 2 3.001 S 4 5 6.007 E 0.07 0.5 15 90000000m|LOC 1 2 N 3 E -100000m|LOC 1 2 3 N 4 5 E 1m|LOC 1 N 1 E 99999999m
APL|APL 1:10.0.0.0/33|APL 1:0.0.0.0/0|APL 3:1/1|APL 1:10.0.0.0|WKS 10.0.0.1 tcp smtp
WKS 10.0.0.1 6 65536|WKS 10.0.0.1 6 none
SSHFP 1 9 abc|SSHFP 1 9 ab cd|SSHFP 1 9 xy|SSHFP 1 1 ab|SSHFP 1 1|TLSA 256 1 1 ab|TLSA DANE-EE 1 1 ab|CDS 0 0 0 00
OPENPGPKEY AQI|OPENPGPKEY A QID|OPENPGPKEY AQ==AQ==|OPENPGPKEY !!!!|DNSKEY 256 3 ED25519 AQID|DNSKEY 256 3 NONE AQID
CERT 0 0 0 AQID|CSYNC 1 0|CSYNC 1 0 NONE|NSEC a TYPE65536|EUI48 0-0-0-0-0-0|NID 1 1:2:3:4:5|IPSECKEY 1 4 1 . AQID
RRSIG A 8 3 1 20301301000000 1 1 . AQID|NSEC3PARAM 1 0 0 -|NSEC3PARAM 1 0 0 abc
A \# 3 0a0000|A \# 4 0a0000|A \# 0|MX \# 3 000100|MX \# 4 0001c00c|TXT \# 2 0561|TYPE999 \# 0
TYPE999 a|TYPE999|TYPE999 \#
HINFO \# 1 05|NAPTR \# 1 00|DNAME \# 1 01|SSHFP \# 1 01|TYPE0 \# 0|TYPE65536 \# 0|TYPE255 \# 0|NONE 1"""

SYNTAX = [
    *(f"x {head} A 10.0.0.1" for head in (
        "IN 60", "60 in", "CLASS1", "CH", "IN IN", "1 2", "0", "1W2d3H4m5S", "1h30", "1y", "h", "1hh", "-1", "1.5",
        "2147483647", "2147483648", "4294967296")),
    *(f"{owner} A 10.0.0.1" for owner in (
        "", "\t", "@", "*", "*.a", "a.*", "_a", "-", "1", "IN", "A", "0/25", "a\\.b", "\\065", "\\$a", "a$", "é", '"a"',
        '"a b"', "a..b", ".", "X.Service.LOCAL.", "example.com.", "a" * 64, "# a", "// a")),
    *(f"{directive}\nx CNAME y" for directive in (
        "$TTL 1d ; note", "$ttl 7", "$TTL", "$TTL a", "$TTL 1 2", " $TTL 1", "$ORIGIN a.service.local.", "$ORIGIN a",
        "$ORIGIN @", "$ORIGIN", "$ORIGIN a. b.", "$OTHER", "$INCLUDE", "$INCLUDE absent", "$INCLUDE zone",
        "$INCLUDE hosts", '$INCLUDE "hosts"', "$INCLUDE hosts ; note", "$INCLUDE hosts a.service.local.",
        "$INCLUDE hosts a", "$INCLUDE hosts a. b.", "$INCLUDE hosts\n$INCLUDE hosts", '; " ( \\',
        "; \x01\x0c\x7f", "()")),
    "$ORIGIN .\nx.service.local MX 1 a", "x A 10.0.0.1\n$ORIGIN a.service.local.\n TXT a",
    "x TXT a\n$INCLUDE hosts\n TXT b",
    'x TXT "a"\r\n\r\n MX ( 1\r\n a )\r', "x MX(1 a)", "x ( 60 IN ; )\n A 10.0.0.1 )", "x MX ( 1 ) ( a )",
    "x MX (( 1 a ))",
    "x MX ( 1 a", "x MX 1 a )", "x MX 1\n a", 'x TXT ( "a\nb" )', 'x TXT "a\\\nb"', "x TXT a\\\nb",
    'x TXT "\t\x01"', "x",
    "x TXT" + f' "{"a" * 255}"' * 60, "x TXT" + f' "{"a" * 255}"' * 257, 'x TXT "' + "\\200" * 255 + '"',
    "x A 10.0.0.1\nX a 10.0.0.1", "x CNAME a\nx CNAME A", "x MX 1 a\nx MX 1 A", "x TXT a\nx TXT A",
    "x CNAME a\nx CNAME b",
    "x 10 A 10.0.0.1\nx 20 A 10.0.0.2", "x 10 TXT a\ny TXT a",
    "x CNAME a\nx TXT a", "@ CNAME a", "x CNAME a\nx NSEC a CNAME", "x CNAME y\ny CNAME x",
    "\n".join(f"c{i} CNAME c{i + 1}" for i in range(20)), "x DNAME a.\nx DNAME b.", "x DNAME a.\nx CNAME b.",
    "x DNAME a.\ny.x TXT a", "* NS a.", f"@ DS 1 8 2 {SHA256}", f"x NS a.\nx DS 1 8 2 {SHA256}",
    "x SOA a b 1 1 1 1 1", "@ SOA a b 2 1 1 1 1",
]

SOA = ["@ a\\.b ( 4294967295 1h 1M 1w 1d )", "a b 4294967296 1 1 1 1", "a b 1 4294967295 1 1 4294967295", "a b 1 1 1 1",
       "a b 1 1 1 1 1 1", "a b 1.1 1 1 1 1", "a b 1h 1 1 1 1", "a root@b. 0 0 0 0 0"]
