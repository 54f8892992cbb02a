/// What redis-server 7.0.15 replied, as in StringTranscripts.

let scriptTranscript = #"""
    EVAL return(1) 0 => :1
    EVAL return{1,2.9,'x',false,true,{3}} 0 => *6|:1|:2|$1|x|$-1|:1|*1|:3
    EVAL return{KEYS[1],KEYS[2],ARGV[1],ARGV[2]} 2 a b c => *3|$1|a|$1|b|$1|c
    EVAL return{1,nil,3} 0 => *1|:1
    EVAL return{ok='fine'} 0 => +fine
    EVAL return{err='MYERR_x'} 0 => -MYERR_x
    EVAL return{err='MY_OWN'} 0 => -MY_OWN
    EVAL return(redis.error_reply('oops')) 0 => -ERR oops
    EVAL return(redis.status_reply('yes')) 0 => +yes
    EVAL return(redis.call('set',KEYS[1],ARGV[1])) 1 k 10 => +OK
    EVAL return(redis.call('incr',KEYS[1])) 1 k => :11
    EVAL return(redis.call('get','nosuch')) 0 => $-1
    EVAL return(type(redis.call('get','nosuch'))) 0 => $7|boolean
    EVAL return(redis.call('lpush','l','a','b')) 0 => :2
    EVAL return(redis.call('lrange','l',0,-1)) 0 => *2|$1|b|$1|a
    EVAL return(redis.call('hset','l','a','b')) 0 => -WRONGTYPE Operation against a key holding the wrong kind of value script: 1dd98bdf39f6324afd68840d609d8b94be35750c, on @user_script:1.
    EVAL return(redis.pcall('hset','l','a','b')) 0 => -WRONGTYPE Operation against a key holding the wrong kind of value
    EVAL return(redis.pcall('hset','l','a','b').err) 0 => $65|WRONGTYPE Operation against a key holding the wrong kind of value
    EVAL return(redis.call('nosuch')) 0 => -ERR Unknown Redis command called from script script: cc45854a721bec50f062590ff4b2ff6e7e209a4d, on @user_script:1.
    EVAL return(redis.call('get')) 0 => -ERR Wrong number of args calling Redis command from script script: 45dc42a1eb7da2c44de58bf22e91355d847e045a, on @user_script:1.
    EVAL return(redis.call('watch','k')) 0 => -ERR This Redis command is not allowed from script script: c0390993a2a6d34809acf04b12413ada253d80e1, on @user_script:1.
    EVAL return(redis.call()) 0 => -ERR Please specify at least one argument for this redis lib call script: 43a35e27992e822f20cd65b0fdb75fb5ba1723fb, on @user_script:1.
    EVAL return(redis.call('get',{})) 0 => -ERR Lua redis lib command arguments must be strings or integers script: 440a805e9ca584b652587b51ff19705041243871, on @user_script:1.
    EVAL error('x') 0 => -ERR user_script:1: x script: 9851144f39f03a0d597a980c5aa79c80cb696891, on @user_script:1.
    EVAL error({err='X_y'}) 0 => -X_y script: 85c5601cac0e49b1e650785770c5a9821c1f7367, on @user_script:1.
    EVAL x=1 0 => -ERR user_script:1: Attempt to modify a readonly table script: 7caf6056913504f0508c65faf2dc3f94ff65bcfd, on @user_script:1.
    EVAL return(x) 0 => -ERR user_script:1: Script attempted to access nonexistent global variable 'x' script: 59053837566930ab70c2a48f8d4b1a7e38727395, on @user_script:1.
    EVAL return(pcall(function()x=1_end)) 0 => -ERR Error compiling script (new function): user_script:1: malformed number near '1_end'
    EVAL redis.call=1 0 => -ERR user_script:1: Attempt to modify a readonly table script: 70f4e18b61fcf46601aff14fe2eaa0a7d2ff5e00, on @user_script:1.
    EVAL return( 0 => -ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'
    EVAL return(1) -1 => -ERR Number of keys can't be negative
    EVAL return(1) 2 a => -ERR Number of keys can't be greater than number of args
    EVAL return(1) x => -ERR value is not an integer or out of range
    EVAL return(redis.sha1hex('')) 0 => $40|da39a3ee5e6b4b0d3255bfef95601890afd80709
    EVAL return(cjson.encode({1,2,{a=3}})) 0 => $13|[1,2,{"a":3}]
    EVAL return(cjson.decode('{"a":[1,2]}').a[2]) 0 => :2
    EVAL return(cmsgpack.unpack(cmsgpack.pack({1,2,3}))) 0 => *3|:1|:2|:3
    EVAL return(struct.unpack('>I',struct.pack('>I',258))) 0 => :258
    EVAL return(bit.band(12,10)) 0 => :8
    EVAL return(tostring(1e15+1)) 0 => $5|1e+15
    EVAL return(redis.call('set','n',1/3)) 0 => +OK
    GET n => $19|0.33333333333333331
    EVAL_RO return(redis.call('get',KEYS[1])) 1 k => $2|11
    EVAL_RO return(redis.call('set',KEYS[1],1)) 1 k => -ERR Write commands are not allowed from read-only scripts. script: 121f601547e827d1d52f526b90db82318cb24248, on @user_script:1.
    SCRIPT LOAD return('loaded') => $40|2a50d6e0371d2970cc44f71a0f6ba0cd2429ec33
    SCRIPT EXISTS 5b0fd1e2b5eb0c5c8d6b4a0b7c4d5e6f7a8b9c0d nosuch => *2|:0|:0
    EVALSHA nosuch 0 => -NOSCRIPT No matching script. Please use EVAL.
    EVALSHA 5b0fd1e2b5eb0c5c8d6b4a0b7c4d5e6f7a8b9c0d 0 => -NOSCRIPT No matching script. Please use EVAL.
    SCRIPT LOAD return( => -ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'
    SCRIPT KILL => -NOTBUSY No scripts in execution right now.
    SCRIPT FLUSH x => -ERR SCRIPT FLUSH only support SYNC|ASYNC option
    SCRIPT FLUSH => +OK
    EVAL redis.setresp(3)return(redis.call('hgetall','l')) 0 => -WRONGTYPE Operation against a key holding the wrong kind of value script: 14a7eb34e94c07ab41c74e311508075516ff8194, on @user_script:1.
    HSET h a 1 => :1
    EVAL redis.setresp(3)return(redis.call('hgetall','h')) 0 => *2|$1|a|$1|1
    EVAL return(redis.call('hgetall','h')) 0 => *2|$1|a|$1|1
    EVALSHA_RO 5b0fd1e2b5eb0c5c8d6b4a0b7c4d5e6f7a8b9c0d 0 => -NOSCRIPT No matching script. Please use EVAL.
    SCRIPT DEBUG NO => +OK
    SCRIPT DEBUG x => -ERR Use SCRIPT DEBUG YES/SYNC/NO
    SCRIPT HELP x => -ERR wrong number of arguments for 'script|help' command
    MULTI => +OK
    EVAL return(redis.call('incr','m')) 0 => +QUEUED
    EVAL return(redis.call('nosuch')) 0 => +QUEUED
    INCR m => +QUEUED
    EXEC => *3|:1|-ERR Unknown Redis command called from script script: cc45854a721bec50f062590ff4b2ff6e7e209a4d, on @user_script:1.|:2
    """#
